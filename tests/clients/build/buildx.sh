#!/bin/sh
# What only buildx has: bake, history, imagetools and the commands about builders. And an SBOM by syft.
. "$(dirname "$0")/common.sh"
start_registry
steps 'ENV FROM=base' 'COPY Dockerfile /' 'RUN --mount=type=secret,id=key,required cat /proc/sys/kernel/random/uuid | tee /made'
cat > docker-bake.hcl <<END
group "default" { targets = ["base", "app"] }
target "base" {
  tags = ["baked-base"]
  secret = ["id=key,env=IMAGE"]
}
target "app" {
  dockerfile-inline = "FROM base\nCOPY Dockerfile /again\nRUN echo \$FROM >> /made"
  contexts = { base = "target:base" }
  tags = ["baked-app"]
}
END
quietly docker buildx bake --no-cache
same "$(inside baked-app 'cat /made')" "$(inside baked-base 'cat /made; echo base')" "a target on a target"
publish_repository
(cd .. && quietly docker buildx bake git://127.0.0.1/app.git base)

printf '%s\n' 'FROM scratch' 'ARG TARGETARCH' 'COPY Dockerfile /$TARGETARCH' > Dockerfile
manifests() { curl -s --unix-socket "${DOCKER_HOST#unix://}" "http://docker/images/$1/json?manifests=1" | jq -r '[.Manifests[].Kind] | sort | join(" ")'; }
build --load --platform linux/amd64,linux/arm64 --tag loaded .
same "$(manifests loaded)" "image image" "--load with two platforms"
build --load --provenance=true --tag loaded .
same "$(manifests loaded)" "attestation image" "--load with provenance"
cat > compose.yaml <<END
services:
  attested: {image: attested, build: {context: ., provenance: true}}
  both: {image: both-platforms, build: {context: ., platforms: [linux/amd64, linux/arm64]}}
END
quietly docker compose build
same "$(manifests attested), $(manifests both-platforms)" "attestation image, image image" "built by Compose"

policy() { printf 'package docker\ndefault allow := false\nallow if input.local\nallow if %s\ndecision := {"allow": allow}\n' "$1" > Dockerfile.rego; }
steps
policy "input.image.checksum == \"$(docker inspect --format '{{.Id}}' "$IMAGE")\""
build .
policy 'input.image.repo == "other"'
refused 'not allowed by policy' .
rm Dockerfile.rego

mkdir ../scanner
cp "$(command -v syft)" ../scanner
cat > ../scanner/Dockerfile <<END
FROM $IMAGE
COPY syft /
ENV SYFT_CHECK_FOR_APP_UPDATE=false
CMD printf '{"_type": "https://in-toto.io/Statement/v0.1", "predicateType": "https://spdx.dev/Document", "predicate": %s}' \
    "\$(/syft -o spdx-json dir:\$BUILDKIT_SCAN_SOURCE)" > \$BUILDKIT_SCAN_DESTINATION/sbom.spdx.json
END
build --tag scanner ../scanner
steps 'RUN echo for-the-$((1+1))-record'
build --no-cache --push --tag $registry/scanned --sbom generator=scanner --metadata-file ../metadata .
same "$(jq -r '."buildx.build.provenance".materials | length' ../metadata)" 2 "materials in the metadata"
ask() { words=$1; shift; quietly docker buildx "$@"; said "$words"; }
ask pkg:deb/debian/libc6 imagetools inspect --format '{{json .SBOM}}' $registry/scanned
ask pkg:docker/ imagetools inspect --format '{{json .Provenance}}' $registry/scanned
id=$(jq -r '."buildx.build.ref" | split("/")[-1]' ../metadata)
ask "$id.*Completed" history ls
ask for-the-2-record history logs "$id"
ask pkg:docker/ history inspect "$id"
steps 'RUN false'
refused 'exit code: 1' .
ask Error history ls --filter status=error
! grep Completed ../said || fail "a filter of the history"
ask 'exit code: 1' history inspect
quietly docker buildx history rm "$id"
! docker buildx history ls | grep "$id" || fail "the record is still there"
ask running ls
ask linux/ inspect
ask for-the du --verbose
ask 'Total:.0B' prune --force --filter until=1h
ask 'Total:.*MB' prune --force
echo "ok build/buildx"
