// Without arguments a frontend, for files that name an image. With SOCKET IMAGE DIRECTORY a client that sends LLB itself.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/client/llb"
	gateway "github.com/moby/buildkit/frontend/server/client"
	"github.com/moby/buildkit/frontend/server/grpcclient"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// What no Dockerfile can say: a mount as a result, and a chain of file actions.
func graph(image string) llb.State {
	source := llb.Local("context", llb.ExcludePatterns([]string{"words/three"}))
	run := llb.Image(image).Run(llb.Shlex(`sh -c "tr a-z A-Z < one > loud"`), llb.Dir("/work"), llb.ReadonlyRootFS())
	changed := run.AddMount("/work", source, llb.SourcePath("words"))
	actions := llb.Mkdir("/made", 0o700, llb.WithUIDGID(7, 7)).Mkfile("/made/note", 0o640, []byte("note"))
	return llb.Scratch().File(actions.Copy(changed, "words", "/").Rm("/words/t*", llb.WithAllowWildcard(true)))
}

func frontend(ctx context.Context, bridge gateway.Client) (*gateway.Result, error) {
	solve := func(state llb.State) *gateway.Result {
		return must(bridge.Solve(ctx, gateway.SolveRequest{Definition: must(state.Marshal(ctx)).ToPB()}))
	}
	name, files := bridge.BuildOpts().Opts["filename"], solve(llb.Local("dockerfile")).Ref
	text := must(files.ReadFile(ctx, gateway.ReadRequest{Filename: name}))
	listed := must(files.ReadDir(ctx, gateway.ReadDirRequest{Path: "/", IncludePattern: "D*"}))
	if len(listed) != 1 || must(files.StatFile(ctx, gateway.StatRequest{Path: name})).Size_ != int64(len(text)) {
		return nil, fmt.Errorf("listing, size and content disagree: %v", listed)
	}
	_, image, _ := strings.Cut(strings.TrimSpace(string(text)), "image: ")
	_, config, err := bridge.ResolveImageConfig(ctx, image, llb.ResolveImageConfigOpt{})
	result := solve(llb.Image(image).File(llb.Copy(graph(image), "/", "/out")))
	result.AddMeta("containerimage.config", config)
	return result, err
}

func main() {
	ctx := context.Background()
	if len(os.Args) == 1 {
		must(0, grpcclient.RunFromEnvironment(ctx, frontend))
		return
	}
	options := client.SolveOpt{
		LocalDirs: map[string]string{"context": "."},
		Exports:   []client.ExportEntry{{Type: "local", OutputDir: os.Args[3]}},
	}
	must(must(client.New(ctx, os.Args[1])).Solve(ctx, must(graph(os.Args[2]).Marshal(ctx)), options, nil))
}
