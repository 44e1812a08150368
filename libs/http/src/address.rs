//! Distinguishes addresses on the internet from addresses that lead into the operator's own networks.

use std::net::IpAddr;

use ipnet::IpNet;

/// From IANA's registries of special-purpose addresses.
const INTERNAL_NETWORKS: [&str; 16] = [
    // This machine.
    "0.0.0.0/8",
    "127.0.0.0/8",
    // Private, shared and link-local networks.
    "10.0.0.0/8",
    "100.64.0.0/10",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.168.0.0/16",
    // Protocol assignments, benchmarks, multicast and reserved addresses.
    "192.0.0.0/24",
    "198.18.0.0/15",
    "224.0.0.0/3",
    // IPv6 addresses that stand for IPv4 addresses: compatible (with `::1`), translated, NAT64, Teredo and 6to4.
    "::/96",
    "::ffff:0:0:0/96",
    "64:ff9b::/32",
    "2001::/32",
    "2002::/16",
    // Unique local, link-local and multicast addresses of IPv6.
    "fc00::/6",
];

/// Whether a tenant or a user of the console may have requests sent to `address`.
pub fn is_public(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let contains =
        |network: &&str| network.parse::<IpNet>().expect("the constant is a network").contains(&address);
    !INTERNAL_NETWORKS.iter().any(contains)
}

/// Whether `host` names this machine, without a lookup.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_of_an_internal_address_is_public() {
        for address in ["203.0.113.7", "172.32.0.1", "198.20.0.1", "2001:db8::1", "::ffff:203.0.113.7"] {
            assert!(is_public(address.parse().unwrap()), "{address}");
        }
        let internal = "0.0.0.0 127.0.0.1 10.2.0.1 100.64.0.1 169.254.1.1 172.31.0.1 192.168.0.1 198.19.0.1 224.0.0.1 :: ::1 \
                        ::ffff:10.0.0.1 ::ffff:0:a00:1 64:ff9b::a00:1 2001::1 2002:a00:1:: fd00::1 fe80::1";
        for address in internal.split(' ') {
            assert!(!is_public(address.parse().unwrap()), "{address}");
        }
    }
}
