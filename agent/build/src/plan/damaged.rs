//! Fuzzing: a randomly damaged Dockerfile is planned or refused with a location, and never causes a panic.

use crate::plan::tests::planned;

const FILE: &str = r#"# syntax=docker/dockerfile:1
# escape=\
ARG VERSION=1.2
FROM --platform=$BUILDPLATFORM golang:${VERSION%.*} AS build
WORKDIR /src
ENV A="two words" B=c\ d PATH=$PATH:/go/bin
COPY --chown=1:2 --chmod=u=rwX go.mod go.sum* ./
RUN --mount=type=cache,target=/go/pkg,sharing=locked \
    # why
    --mount=type=secret,id=key,env=KEY go build -o /out/app "./cmd/${A:-x}"
COPY <<-EOF <<"TWO" /etc/
	hello $A
	EOF
two
TWO
RUN <<EOF
#!/bin/sh -e
echo "$A"
EOF
FROM scratch
ADD --checksum=sha256:00 https://example.com/a.tar.gz /
COPY --from=build --link --exclude=*.o ["/out/app", "/b c/"]
HEALTHCHECK --interval=1m30s --retries=3 CMD ["/app", "check"]
EXPOSE 80 53/udp 8000-8010
VOLUME /data "/more"
LABEL a=b "c d"='e' \
  f=g
ONBUILD RUN true
SHELL ["/bin/sh", "-c"]
STOPSIGNAL SIGINT
USER 1000:1000
ENTRYPOINT ["/app"]
CMD --all
"#;

/// Numbers that look random, the same in each run.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap_or(0) % limit.max(1)
    }
}

fn damage(letters: &mut Vec<char>, dice: &mut Dice) {
    let odd: Vec<char> = "\\\"'$#{}[]<>-=:,\n\r\t \0é`%/*".chars().collect();
    let at = dice.below(letters.len());
    let length = dice.below(12);
    let end = (at + length).min(letters.len());
    match dice.below(4) {
        0 => drop(letters.drain(at..end)),
        1 => letters.insert(at, odd[dice.below(odd.len())]),
        2 => letters[at] = odd[dice.below(odd.len())],
        _ => {
            let piece = letters[at..end].to_vec();
            let to = dice.below(letters.len());
            letters.splice(to..to, piece);
        }
    }
}

#[test]
fn damaged_dockerfiles_are_planned_or_refused_with_a_location() {
    let count = std::env::var("ROADSTEAD_FUZZ").ok().and_then(|text| text.parse().ok()).unwrap_or(3_000);
    let mut dice = Dice(1);
    for _ in 0..count {
        let mut letters: Vec<char> = FILE.chars().collect();
        for _ in 0..=dice.below(6) {
            damage(&mut letters, &mut dice);
        }
        let text: String = letters.iter().collect();
        if let Err(message) = planned(&text, "") {
            assert!(message.contains("\nDockerfile:"), "no location in {message:?} for {text}");
        }
    }
}
