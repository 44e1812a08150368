use super::*;

const GOOGLE: &str = "projects/shop/locations/europe-west3/keyRings/db/cryptoKeys/coffer";

#[test]
fn a_key_has_one_spelling() {
    for (typed, name) in [
        ("VAULT://Vault.Example.com:8200/transit/Key/", "vault://vault.example.com/transit/Key"),
        (
            "vault://[0:0::1]:443/team/transit/k?namespace=admin/db/",
            "vault://[::1]:443/team/transit/k?namespace=admin/db",
        ),
        (&format!("{GOOGLE}/cryptoKeyVersions/7"), GOOGLE),
        (&format!("//cloudkms.googleapis.com/{GOOGLE}"), GOOGLE),
        ("https://Shop.vault.azure.net:443/keys/Coffer/0a1b", "https://shop.vault.azure.net/keys/coffer"),
        ("kmip://HSM:5696/4f-A", "kmip://hsm/4f-A"),
    ] {
        let key = KeyName::parse(typed).unwrap();
        assert_eq!(serde_json::to_value(&key).unwrap(), name);
        assert!(key.is_same_key(&KeyName::parse(name).unwrap()));
    }
    for service in Service::ALL {
        let key = KeyName::parse(service.example()).unwrap();
        assert_eq!((key.service(), key.to_string()), (service, service.example().to_owned()));
        assert_eq!(Service::of_place(key.region()), service);
    }
}

#[test]
fn a_wrong_name_is_refused_with_its_reason() {
    for (text, why) in [
        ("vault://host/key", "the mount"),
        ("vault://host/v1/transit/keys/k", "leave out /v1"),
        ("vault://host/../sys/k", "letters"),
        ("vault://host/transit/k;id", "letters"),
        ("vault://host:0/transit/k", "port"),
        ("vault://host/transit/k?token=hunter2", "only option"),
        ("vault://root:hunter2@host/transit/k", "password"),
        (&format!("vault://host/transit/{}", "k".repeat(600)), "longer"),
        ("projects/shop/locations/global/keyRings/db", "a key ring and a key"),
        (&format!("{GOOGLE}:encrypt"), "letters"),
        ("https://shop.vault.azure.net.example.com/keys/k", "no vault of Azure"),
        ("https://vault.example.com:8200/v1/transit/keys/k", "begin with vault://"),
        ("http://shop.vault.azure.net/keys/k", "https://"),
        ("https://shop.vault.azure.net/secrets/k", "/keys/KEY"),
        ("kmip://hsm", "identifier"),
        ("kmip://hsm/1/2", "identifier"),
        ("ééééé", "begin with vault://"),
    ] {
        let error = KeyName::parse(text).unwrap_err().to_string();
        assert!(error.contains(why) && !error.contains("hunter2"), "{text}: {error}");
    }
}

#[test]
fn only_aws_has_regions() {
    let key = KeyName::parse(GOOGLE).unwrap();
    assert_eq!(key.in_region(key.region()).as_ref(), Ok(&key));
    let error = key.in_region(&Region::parse("eu-west-1").unwrap()).unwrap_err();
    assert_eq!(error.to_string(), "a key in Google Cloud KMS has no Regions: leave out eu-west-1");
}
