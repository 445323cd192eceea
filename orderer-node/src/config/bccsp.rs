//! Resolves `General.BCCSP`, which says where the signing key is.

use frontend_shim::identity::token::{KeyId, Pin, TokenSettings};
use replica_host::files::yaml::Content;

use super::error::ConfigError;
use super::notice::Notice;
use super::settings::Settings;

/// The settings of the HSM (PKCS#11 token) that holds the signing key. `None` if the key is in a file.
pub(super) fn token(settings: &Settings, notices: &mut Vec<Notice>) -> Result<Option<TokenSettings>, ConfigError> {
    let key = |name: &str| format!("General.BCCSP.PKCS11.{name}");
    let provider = settings.choice("General.BCCSP.Default", &[("SW", "SW"), ("PKCS11", "PKCS11")])?.unwrap_or("SW");
    // Only validate the hash and security settings. Neither affects a signature: the key decides the curve, and the
    // channel's MSP the hash.
    settings.choice(&format!("General.BCCSP.{provider}.Hash"), &[("SHA2", ()), ("SHA3", ())])?;
    let security = format!("General.BCCSP.{provider}.Security");
    if !matches!(settings.number::<u32>(&security)?, None | Some(256 | 384)) {
        return Err(settings.wrong(&security, "must be 256 or 384"));
    }
    if provider == "SW" {
        if settings.is_set(&key("Library")) {
            let text = "General.BCCSP.PKCS11 is not used, because General.BCCSP.Default is not PKCS11";
            notices.push(Notice::information(text));
        }
        return Ok(None);
    }
    let needed = |name: &str| {
        let missing = || settings.wrong(&key(name), "is missing, and General.BCCSP.Default is PKCS11");
        settings.text(&key(name))?.map(str::to_owned).ok_or_else(missing)
    };
    Ok(Some(TokenSettings {
        // Fabric passes the library's path to the system's loader unchanged, so it is not relative to the settings
        // file.
        library: needed("Library")?.into(),
        label: needed("Label")?,
        pin: Pin::new(needed("Pin")?),
        alt_id: settings.text(&key("AltID"))?.map(str::to_owned),
        key_ids: key_ids(settings, &key("KeyIDs"))?,
    }))
}

fn key_ids(settings: &Settings, key: &str) -> Result<Vec<KeyId>, ConfigError> {
    let wrong = || settings.wrong(key, "is a list in the file, whose entries each have an SKI and an ID");
    let mut ids = Vec::new();
    for entry in settings.sections(key).ok_or_else(wrong)? {
        let Content::Section(fields) = &entry.content else { return Err(wrong()) };
        let field =
            |name: &str| match fields.iter().find(|it| it.key.eq_ignore_ascii_case(name)).map(|it| &it.value.content) {
                Some(Content::Text(text)) => Ok(text.clone()),
                _ => Err(wrong()),
            };
        ids.push(KeyId { ski: field("ski")?, id: field("id")? });
    }
    Ok(ids)
}
