//! What holds for every input of the parsers, tried on texts made of their tokens.
#![allow(clippy::unwrap_used)]

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{address, credentials, text, toml, value, yaml};

/// Separated by `|`.
const TOKENS: &str = "a|t_ms|ü|東|0|1|07|0x|1.5|1e3|99999999999999999999|.|,|;|_|-|+|s|h|µs|MB| |\t|\u{a0}|\
                      \u{feff}|\n|\r|:|: | = |- |[|]|{|}|\"|'|“|”|#|&a |*a|<<: |\\n|\0|\
                      -----BEGIN |-----END |CERTIFICATE|-----|MAMCAQE=";

fn texts() -> impl Strategy<Value = String> {
    let tokens: Vec<&str> = TOKENS.split('|').collect();
    prop::collection::vec(prop::sample::select(tokens), 0..14).prop_map(|tokens| tokens.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_text_causes_a_panic(text in texts()) {
        let _ = (value::duration(&text), value::bytes(&text), value::number::<u64>(&text), value::list(&text));
        let _ = (address::host_and_port(&text), credentials::private_key(text.as_bytes()));
        let _ = (yaml::read(&text), yaml::read(&format!("a: [\n{text}\n]")));
        for text in [text.clone(), format!("a = 1e3\nt_ms = {text}")] {
            let _ = toml::read::<::toml::Table>(&text);
        }
    }

    #[test]
    fn decoded_text_has_no_zero(text in texts(), bytes in prop::collection::vec(any::<u8>(), 0..9)) {
        for bytes in [[text.as_bytes(), &bytes].concat(), [b"\xff\xfe", &bytes[..]].concat()] {
            prop_assert!(!text::decode(&bytes).unwrap_or_default().contains('\0'));
            prop_assert!(credentials::certificates(&[b"\x30", &bytes[..]].concat()).is_err());
        }
    }

    #[test]
    fn a_size_means_the_same_with_any_unit(amount in 0..1_u64 << 22, unit in 0..3_usize) {
        let written = format!("{amount} {}", ["KB", "Mi", "g"][unit]);
        prop_assert_eq!(value::bytes(&written), Ok(amount << (10 * (unit + 1))));
    }
}
