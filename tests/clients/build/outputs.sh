#!/bin/sh
# Where a result goes, and what is said about it.
. "$(dirname "$0")/common.sh"
start_registry
serve localhost:5001 busybox httpd -f -p 127.0.0.1:5001
steps 'ARG WORD' 'RUN echo $WORD > /word'
build --build-arg WORD=one --tag $registry/out:1 --iidfile ../id --metadata-file ../metadata .
same "$(inside "$(cat ../id)" 'cat /word')" one "--iidfile"
same "$(jq -r '."containerimage.descriptor".digest' ../metadata)" "$(cat ../id)" "--metadata-file"
# A layer is compressed by its push, and the image is then found by either digest.
quietly docker save --output ../saved.tar $registry/out:1
same "$(tar -xOf ../saved.tar "blobs/sha256/$(cut -d : -f 2 ../id)" | jq -r '.layers[-1].mediaType')" application/vnd.oci.image.layer.v1.tar "built"
quietly docker push $registry/out:1
pinned=$(docker inspect --format '{{index .RepoDigests 0}}' $registry/out:1)
same "$(manifest "$pinned" | jq -r '.layers[-1].mediaType')" application/vnd.oci.image.layer.v1.tar+gzip "pushed"
same "$(docker inspect --format '{{.Id}}' "$pinned")" "$(cat ../id)" "the id after a push"

build --build-arg WORD=two --provenance mode=max --annotation index:a=b --output type=registry,name=$registry/out:2,compression=zstd .
manifest $registry/out:2 > ../index
same "$(jq -r .annotations.a ../index)" b "an annotation"
curl -s "$registry/v2/out/blobs/$(manifest "$registry/out@$(jq -r '.manifests[1].digest' ../index)" | jq -r '.layers[0].digest')" > ../statement
same "$(jq -r '"sha256:" + .subject[0].digest.sha256' ../statement)" "$(jq -r '.manifests[0].digest' ../index)" "the subject"
same "$(jq -r '.predicate | .invocation.parameters.args."build-arg:WORD" + .materials[0].uri[:11]' ../statement)" twopkg:docker/ "the provenance"
quietly docker rmi $registry/out:2
forget
same "$(inside $registry/out:2 'cat /word' 2> /dev/null)" two "pulled again"
# buildx does not ask a Docker engine for this.
if [ "$BUILD" = "ctl build" ]; then
    build --output type=image,name=$registry/digests,push=true,push-by-digest=true --metadata-file ../metadata .
    quietly manifest "$registry/digests@$(jq -r '."containerimage.digest"' ../metadata)"
fi
refused 'failed to push' --push --tag localhost:5001/out .

images=$(docker images --all --quiet)
build --build-arg WORD=three --tag out:3 --output type=docker,dest=../docker.tar --output type=oci,dest=../oci.tar .
build --build-arg WORD=four --tag out:4 --output type=oci,dest=../layout,tar=false .
same "$(docker images --all --quiet)" "$images" "images after builds into files"
quietly skopeo copy oci-archive:../oci.tar dir:../copied
quietly docker load --input ../docker.tar
same "$(inside out:3 'cat /word')" three "type=docker"
forget
printf 'FROM scratch\nARG TARGETARCH\nCOPY --from=base /word /$TARGETARCH\n' > Dockerfile
same "$($BUILD --build-context "base=oci-layout://$work/layout:4" --progress quiet --output - . | tar -xO)" four "from a layout into a tar"
mkdir ../base
echo five > ../base/word
build --build-context base=../base --platform linux/amd64,linux/arm64 --provenance true --output ../files .
same "$(cd ../files && echo */*)" "linux_amd64/amd64 linux_amd64/provenance.json linux_arm64/arm64 linux_arm64/provenance.json" "two platforms"

steps 'WORKDIR /app' 'COPY Dockerfile .' 'RUN mkdir made && cp Dockerfile made'
for turn in 1 2; do
    SOURCE_DATE_EPOCH=1700000000 build --no-cache --iidfile ../id$turn .
    touch -d tomorrow Dockerfile
done
same "$(cat ../id1)" "$(cat ../id2)" SOURCE_DATE_EPOCH
echo "ok build/outputs"
