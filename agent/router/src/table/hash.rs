//! The password hashes that `htpasswd` writes: bcrypt, Apache's MD5 and SHA-1.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};

/// Each step doubles the time. At 14, one check takes about a second.
const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=14;
const CRYPT_ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

pub(super) enum Hash {
    Bcrypt(String),
    Md5 { prefix: &'static str, salt: String, checksum: String },
    Sha1(Vec<u8>),
}

impl Hash {
    pub(super) fn parse(text: &str) -> Option<Self> {
        if let Some(encoded) = text.strip_prefix("{SHA}") {
            return STANDARD.decode(encoded).ok().filter(|sum| sum.len() == 20).map(Self::Sha1);
        }
        let is_encoded = |text: &str, length| {
            text.len() == length && text.bytes().all(|byte| CRYPT_ALPHABET.contains(&byte))
        };
        match text.split('$').collect::<Vec<_>>()[..] {
            ["", "2a" | "2b" | "2x" | "2y", cost, sum] if is_encoded(sum, 53) => {
                cost.parse().is_ok_and(|cost| BCRYPT_COSTS.contains(&cost)).then(|| Self::Bcrypt(text.into()))
            }
            ["", kind @ ("apr1" | "1"), salt, checksum] if salt.len() <= 8 && is_encoded(checksum, 22) => {
                let prefix = if kind == "1" { "$1$" } else { "$apr1$" };
                Some(Self::Md5 { prefix, salt: salt.into(), checksum: checksum.into() })
            }
            _ => None,
        }
    }

    pub(super) fn matches(&self, password: &[u8]) -> bool {
        // How long the comparison of two digests takes says nothing about what was digested.
        let is_same =
            |one: &[u8], other: &[u8]| digest(&SHA256, one).as_ref() == digest(&SHA256, other).as_ref();
        match self {
            Self::Bcrypt(hash) => bcrypt::verify(password, hash).unwrap_or(false),
            Self::Md5 { prefix, salt, checksum } => {
                is_same(&md5_crypt(password, prefix.as_bytes(), salt.as_bytes()), checksum.as_bytes())
            }
            Self::Sha1(sum) => is_same(digest(&SHA1_FOR_LEGACY_USE_ONLY, password).as_ref(), sum),
        }
    }
}

/// The checksum of MD5-crypt, from which Apache's differs only by its prefix.
fn md5_crypt(password: &[u8], prefix: &[u8], salt: &[u8]) -> Vec<u8> {
    let md5 = |parts: &[&[u8]]| md5::compute(parts.concat()).0;
    let repeated: Vec<u8> =
        md5(&[password, salt, password]).into_iter().cycle().take(password.len()).collect();
    let length_bits = (0..usize::BITS).map(|shift| password.len() >> shift).take_while(|&rest| rest > 0);
    let by_bit: Vec<u8> = length_bits.map(|rest| if rest & 1 == 1 { 0 } else { password[0] }).collect();
    let mut sum = md5(&[password, prefix, salt, &repeated, &by_bit]);
    for round in 0..1000 {
        let mut parts = [
            &sum[..],
            if round % 3 == 0 { &[][..] } else { salt },
            if round % 7 == 0 { &[][..] } else { password },
            password,
        ];
        if round % 2 == 1 {
            parts.swap(0, 3);
        }
        sum = md5(&parts);
    }
    let groups: [&[usize]; 6] = [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];
    let encode = |group: &[usize]| {
        let bits = group.iter().fold(0, |bits, &index| bits << 8 | usize::from(sum[index]));
        (0..=group.len()).map(move |place| CRYPT_ALPHABET[(bits >> (6 * place)) & 63])
    };
    groups.into_iter().flat_map(encode).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::TestRunner;

    use super::*;

    #[test]
    fn a_cost_that_would_take_too_long_is_refused() {
        let hash = |cost| Hash::parse(&format!("$2y${cost}${}", ".".repeat(53)));
        assert!(hash("14").is_some() && hash("15").is_none() && hash("03").is_none());
    }

    #[test]
    fn no_text_makes_the_parser_panic_or_matches_by_chance() {
        const PIECES: &[&str] =
            &["$", "$", "$2y$04$", "$apr1$", "$1$", "{SHA}", "é", "=", "a", "0123456789."];
        let texts = prop::collection::vec(prop::sample::select(PIECES), 0..8);
        let outcome = TestRunner::deterministic().run(&texts, |pieces| {
            prop_assert!(Hash::parse(&pieces.concat()).is_none_or(|hash| !hash.matches(b"")));
            Ok(())
        });
        outcome.unwrap();
    }
}
