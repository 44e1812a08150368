//! Links between real sockets.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

use super::{LinkCounts, LinkState, Network};
use crate::wait::wait_for;

/// Longer than any expected event takes.
const LONG: Duration = Duration::from_secs(10);

/// Long enough to conclude that nothing arrives.
const QUIET: Duration = Duration::from_millis(150);

/// Member 1, connected to member 2 through the network.
struct Pair {
    network: Network,
    listener: TcpListener,
    one: TcpStream,
    two: TcpStream,
}

impl Pair {
    async fn new() -> Self {
        let network = Network::start(3, 7).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        network.know(2, &listener.local_addr().unwrap().to_string());
        let one = TcpStream::connect(&network.routes(1)[&2]).await.unwrap();
        let (two, _) = timeout(LONG, listener.accept()).await.unwrap().unwrap();
        Self { network, listener, one, two }
    }
}

async fn takes(to: &mut TcpStream, wanted: &[u8]) {
    let mut bytes = vec![0; wanted.len()];
    timeout(LONG, to.read_exact(&mut bytes)).await.expect("the bytes do not come").unwrap();
    assert_eq!(bytes, wanted);
}

async fn silent(stream: &mut TcpStream) -> bool {
    timeout(QUIET, stream.read_u8()).await.is_err()
}

async fn reset(stream: &mut TcpStream) -> bool {
    let read = timeout(LONG, stream.read_u8()).await.expect("neither bytes nor a reset");
    read.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionReset)
}

/// Waits until `holds` for the link from member 1 to member 2.
async fn until_counted(network: &Network, holds: impl Fn(LinkCounts) -> bool) {
    let counted = async {
        while !holds(network.counts(1, 2)) {
            tokio::task::yield_now().await;
        }
    };
    timeout(LONG, counted).await.unwrap();
}

#[tokio::test]
async fn open_links_carry_everything_both_ways_and_count_it() {
    let Pair { network, mut one, mut two, .. } = Pair::new().await;
    let large = vec![7; 3 * 1024 * 1024];
    let (sent, ()) = tokio::join!(one.write_all(&large), takes(&mut two, &large));
    sent.unwrap();
    two.write_all(b"answer").await.unwrap();
    takes(&mut one, b"answer").await;
    wait_for("the counts", LONG, async || {
        let there = network.counts(1, 2);
        let back = network.counts(2, 1);
        let right = there.bytes == large.len() as u64 && back.bytes == 6;
        let right = right && (there.connections, back.connections) == (1, 0);
        if right { Ok(()) } else { Err(format!("{there:?} {back:?}")) }
    })
    .await
    .unwrap();
    // Closing one side closes the other.
    drop(one);
    assert_eq!(timeout(LONG, two.read(&mut [0])).await.unwrap().unwrap(), 0);
    assert_eq!(network.counts(1, 3), Default::default());
}

#[tokio::test]
async fn a_one_way_cut_is_one_way_on_either_connection() {
    let Pair { network, mut one, mut two, .. } = Pair::new().await;
    network.set(1, 2, LinkState::CUT);
    one.write_all(b"lost").await.unwrap();
    assert!(silent(&mut two).await);
    two.write_all(b"heard").await.unwrap();
    takes(&mut one, b"heard").await;
    // Nor is the end of a process visible behind a cut.
    drop(one);
    assert!(silent(&mut two).await);
    network.heal();
    takes(&mut two, b"lost").await;
    assert_eq!(timeout(LONG, two.read(&mut [0])).await.unwrap().unwrap(), 0);

    // The other direction: data from the acceptor is held, data from the dialler isn't.
    let Pair { network, mut one, mut two, .. } = Pair::new().await;
    network.set(2, 1, LinkState::CUT);
    one.write_all(b"heard").await.unwrap();
    takes(&mut two, b"heard").await;
    two.write_all(b"lost").await.unwrap();
    assert!(silent(&mut one).await);
    network.heal();
    takes(&mut one, b"lost").await;
}

#[tokio::test]
async fn a_connection_that_is_made_into_a_cut_hangs_until_it_heals() {
    for (from, to) in [(1, 2), (2, 1)] {
        let Pair { network, listener, .. } = Pair::new().await;
        network.set(from, to, LinkState::CUT);
        let mut one = TcpStream::connect(&network.routes(1)[&2]).await.unwrap();
        one.write_all(b"hello").await.unwrap();
        assert!(timeout(QUIET, listener.accept()).await.is_err());
        assert!(silent(&mut one).await);
        // An abandoned connection is never seen.
        drop(TcpStream::connect(&network.routes(1)[&2]).await.unwrap());
        until_counted(&network, |counts| counts.abandoned == 1).await;
        network.heal();
        let (mut two, _) = timeout(LONG, listener.accept()).await.unwrap().unwrap();
        takes(&mut two, b"hello").await;
        assert!(timeout(QUIET, listener.accept()).await.is_err());
    }
}

#[tokio::test]
async fn a_cut_holds_back_what_it_cannot_take() {
    let Pair { network, mut one, mut two, .. } = Pair::new().await;
    network.set(1, 2, LinkState::CUT);
    // More than the queue and both sockets' buffers: the sender must wait.
    let large = vec![7; 64 * 1024 * 1024];
    assert!(timeout(Duration::from_millis(500), one.write_all(&large)).await.is_err());
    network.heal();
    let mut some = vec![0; 1024 * 1024];
    timeout(LONG, two.read_exact(&mut some)).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_refused_link_resets_connections_and_those_that_are_made() {
    let Pair { network, listener, mut one, mut two } = Pair::new().await;
    network.set(2, 1, LinkState::REFUSED);
    assert!(reset(&mut one).await);
    assert!(reset(&mut two).await);
    let mut again = TcpStream::connect(&network.routes(1)[&2]).await.unwrap();
    assert!(reset(&mut again).await);
    network.heal();
    let mut again = TcpStream::connect(&network.routes(1)[&2]).await.unwrap();
    let (mut two, _) = timeout(LONG, listener.accept()).await.unwrap().unwrap();
    again.write_all(b"x").await.unwrap();
    takes(&mut two, b"x").await;
}

#[tokio::test]
async fn delay_is_one_way_and_measured() {
    let Pair { network, mut one, mut two, .. } = Pair::new().await;
    let delay = Duration::from_millis(120);
    network.set(1, 2, LinkState::slow(delay, Duration::from_millis(20)));
    let start = Instant::now();
    for _ in 0..3 {
        one.write_all(b"ping").await.unwrap();
        takes(&mut two, b"ping").await;
        two.write_all(b"pong").await.unwrap();
        takes(&mut one, b"pong").await;
    }
    assert!(start.elapsed() >= 3 * delay, "{:?}", start.elapsed());
    let there = network.counts(1, 2).mean_transit().unwrap();
    let back = network.counts(2, 1).mean_transit().unwrap();
    assert!(there >= delay && back < delay, "{there:?} {back:?}");
}

#[tokio::test]
async fn delay_does_not_limit_what_is_under_way() {
    let Pair { network, mut one, mut two, .. } = Pair::new().await;
    network.set(1, 2, LinkState::slow(Duration::from_millis(100), Duration::ZERO));
    // Twenty segments in sequence, without waiting for each other.
    let start = Instant::now();
    let before = network.counts(1, 2).sent_pieces;
    for at in 0..20 {
        one.write_all(&[at]).await.unwrap();
        until_counted(&network, |counts| counts.sent_pieces > before + u64::from(at)).await;
    }
    let wanted: Vec<u8> = (0..20).collect();
    takes(&mut two, &wanted).await;
    assert!(start.elapsed() < Duration::from_millis(1500), "{:?}", start.elapsed());
}

#[tokio::test]
async fn loss_pauses_and_resets() {
    let Pair { network, mut one, mut two, .. } = Pair::new().await;
    network.set(1, 2, LinkState::lossy(1.0, 0.0));
    let start = Instant::now();
    one.write_all(b"late").await.unwrap();
    takes(&mut two, b"late").await;
    // With maximum loss: 0.2 s, then four pauses, each twice the previous one.
    assert!(start.elapsed() >= Duration::from_millis(6200), "{:?}", start.elapsed());
    network.set(1, 2, LinkState::lossy(0.0, 1.0));
    one.write_all(b"never").await.unwrap();
    assert!(reset(&mut one).await);
    assert!(reset(&mut two).await);
    let counts = network.counts(1, 2);
    assert_eq!((counts.losses, counts.resets, counts.bytes), (1, 1, 4));
}

#[tokio::test]
async fn a_narrow_link_takes_its_time() {
    let Pair { network, mut one, mut two, .. } = Pair::new().await;
    let start = Instant::now();
    network.set(1, 2, LinkState::narrow(100_000));
    let bytes = vec![7; 50_000];
    one.write_all(&bytes).await.unwrap();
    takes(&mut two, &bytes).await;
    assert!(start.elapsed() >= Duration::from_millis(480), "{:?}", start.elapsed());
}

#[tokio::test]
async fn partitions_cut_between_groups_and_reopening_keeps_the_rest() {
    let network = Network::start(4, 7).await.unwrap();
    let slow = LinkState::slow(Duration::from_millis(3), Duration::ZERO);
    network.set(1, 3, slow);
    network.partition(&[vec![1, 2], vec![3]]);
    let cut = |from, to| network.state(from, to).passage == super::Passage::Cut;
    assert!(cut(1, 3) && cut(3, 1) && cut(2, 3) && cut(3, 2));
    assert!(!cut(1, 2) && !cut(1, 4) && !cut(4, 3));
    network.reopen();
    assert_eq!(network.state(1, 3), slow);
    network.isolate(4);
    assert!(cut(4, 1) && cut(1, 4) && cut(3, 4) && !cut(1, 2));
    network.heal();
    let pairs = [(1, 3), (4, 1), (2, 3)];
    assert!(pairs.into_iter().all(|(from, to)| network.state(from, to) == LinkState::OPEN));
}

#[tokio::test]
async fn ids_without_end_share_places() {
    let network = Network::start(4, 7).await.unwrap();
    // Member 6 has the place of member 2, which was removed.
    assert!(network.same_place(2, 6) && !network.same_place(2, 5));
    let routes = network.routes(6);
    assert_eq!(routes.keys().take(4).copied().collect::<Vec<_>>(), [1, 3, 4, 5]);
    assert_eq!(routes[&1], routes[&5]);
    assert_ne!(routes[&3], routes[&4]);
    assert_eq!(routes, network.routes(2));
    network.isolate(6);
    let cut = |from, to| network.state(from, to).passage == super::Passage::Cut;
    assert!(cut(2, 1) && cut(5, 6) && !cut(1, 3));
}

#[tokio::test]
async fn a_member_that_nobody_knows_is_reset_and_known_later() {
    let network = Network::start(2, 7).await.unwrap();
    let mut one = TcpStream::connect(&network.routes(1)[&2]).await.unwrap();
    assert!(reset(&mut one).await);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    network.know(2, &listener.local_addr().unwrap().to_string());
    let _one = TcpStream::connect(&network.routes(1)[&2]).await.unwrap();
    timeout(LONG, listener.accept()).await.unwrap().unwrap();
}
