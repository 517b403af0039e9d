//! The ports that test brokers and `cluster dev` keep for their restarts.

use std::io;
use std::net::{SocketAddr, TcpListener};

use highwater_testing::ReservedPorts;
use socket2::{Domain, Socket, Type};

#[test]
fn a_shared_port_admits_its_server_and_no_outgoing_connection() {
    let mut ports = ReservedPorts::default();
    let address = ports.choose().unwrap();
    drop(TcpListener::bind(address).unwrap());
    assert_taken(address);
}

#[test]
#[cfg(feature = "gateway")]
fn the_ports_of_a_test_broker_are_not_free_at_any_moment_of_a_restart() {
    use highwater::testing::TestBroker;

    let builder = TestBroker::builder().set("highwater.http.listen", "127.0.0.1:0");
    let builder = builder.set("listeners", "PLAINTEXT://localhost:0");
    let broker = builder.set("highwater.gateway.listen", "localhost:0").start().unwrap();
    let addresses =
        [broker.addresses()[0], broker.http_address().unwrap(), broker.gateway_address().unwrap()];
    std::thread::scope(|scope| {
        let restarts = scope.spawn(|| {
            for end in [TestBroker::crash, TestBroker::stop].repeat(2) {
                end(&broker).unwrap();
                broker.restart().unwrap();
            }
        });
        while !restarts.is_finished() {
            addresses.into_iter().for_each(assert_taken);
        }
    });
}

/// The kernel gives an outgoing connection only a port that this socket could bind.
fn assert_taken(address: SocketAddr) {
    let outgoing = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    assert_eq!(outgoing.bind(&address.into()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
}
