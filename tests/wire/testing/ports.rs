//! The ports that `cluster dev` keeps for its brokers.

use std::io;
use std::net::TcpListener;

use highwater_testing::ReservedPorts;
use socket2::{Domain, Socket, Type};

#[test]
fn a_shared_port_admits_its_server_and_no_outgoing_connection() {
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let _reserved = ReservedPorts::bind_shared([address].iter());
    drop(TcpListener::bind(address).unwrap());
    let outgoing = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    assert_eq!(outgoing.bind(&address.into()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
}
