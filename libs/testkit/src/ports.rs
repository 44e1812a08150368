//! Loopback ports that belong to this process until it ends, also while their servers are down.
//!
//! A socket that is bound but doesn't listen holds each. Linux then gives the port to nobody who asks for a free one, and
//! refuses connections to it; a server that names it can listen there, since all of them set `SO_REUSEADDR`.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use parking_lot::Mutex;
use socket2::{Domain, Socket, Type};

static HOLDERS: Mutex<Vec<Socket>> = Mutex::new(Vec::new());

/// Reserves a port on 127.0.0.1.
///
/// # Errors
/// No port or file descriptor is left.
pub fn reserve_address() -> io::Result<SocketAddr> {
    let holder = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    holder.set_reuse_address(true)?;
    holder.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
    let address = holder.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
    HOLDERS.lock().push(holder);
    Ok(address)
}

/// Reserves `count` ports on 127.0.0.1.
///
/// # Errors
/// As [`reserve_address`].
pub fn reserve_ports(count: usize) -> io::Result<Vec<u16>> {
    (0..count).map(|_| Ok(reserve_address()?.port())).collect()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_server_can_come_and_go() {
        let address = reserve_address().unwrap();
        for _ in 0..2 {
            assert_eq!(TcpStream::connect(address).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            let _server = TcpListener::bind(address).unwrap();
            TcpStream::connect(address).unwrap();
        }
    }

    #[test]
    fn nobody_else_gets_a_reserved_port() {
        let reserved = reserve_ports(200).unwrap();
        for _ in 0..2000 {
            let other = TcpListener::bind("127.0.0.1:0").unwrap();
            assert!(!reserved.contains(&other.local_addr().unwrap().port()));
        }
    }
}
