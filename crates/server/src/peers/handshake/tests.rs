//! Handshakes: which peers are admitted, and the errors that the others get.

use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};

use super::*;

fn handshaker(me: u32, cluster: u64, secret: &str) -> Handshaker {
    Handshaker {
        me: NodeId(me),
        incarnation: Cell::new(Incarnation(7)),
        cluster: ClusterId(cluster),
        versions: ProtocolRange::SUPPORTED,
        secrets: RefCell::new(Secrets::parse(secret)),
        held: RefCell::default(),
        throttle: Throttle::new("", &system::platform()),
    }
}

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialled = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (dialled, listener.accept().await.unwrap().0)
}

type Both = (Result<Established, HandshakeError>, Result<Established, HandshakeError>);

async fn expect(node: NodeId) -> Result<(), HandshakeError> {
    match node.0 {
        1 | 2 => Ok(()),
        3 => Err(HandshakeError::InUse(node)),
        _ => Err(HandshakeError::Unexpected(node)),
    }
}

/// Runs a handshake over a real connection.
fn new_peer(a: &Handshaker, b: &Handshaker) -> Both {
    run(async {
        let (dialled, accepted) = sockets().await;
        let dialled = a.handshake(dialled.into(), Side::Connects, expect);
        tokio::join!(dialled, b.handshake(accepted.into(), Side::Accepts, expect))
    })
}

fn run<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, future)
}

#[test]
fn members_of_one_cluster_with_one_secret_connect() {
    let (a, b) = new_peer(&handshaker(1, 9, "s"), &handshaker(2, 9, "s"));
    assert_eq!((a.unwrap().0, b.unwrap().0), (NodeId(2), NodeId(1)));
}

#[test]
fn the_acceptor_answers_with_whichever_of_its_secrets_the_dialler_uses() {
    for (dialler, acceptor) in [("s", "t\ns"), ("s\nt", "s"), ("s\nt", "t\ns")] {
        let (a, b) = new_peer(&handshaker(1, 9, dialler), &handshaker(2, 9, acceptor));
        let (a, b) = (a.unwrap().1, b.unwrap().1);
        assert_eq!((&*a.secret, &*b.secret, a.id), ("s", "s", b.id));
    }
}

#[test]
fn an_inquiry_succeeds_only_about_a_connection_between_the_two() {
    let (us, them) = (handshaker(1, 9, "s"), handshaker(2, 9, "s"));
    let [ours, anothers, unknown] = [(); 3].map(|()| new_peer(&us, &them).0.unwrap().1.id);
    them.held.borrow_mut().extend([(NodeId(1), ours), (NodeId(5), anothers)]);
    for id in [ours, anothers, unknown] {
        let (answer, _) = run(async {
            let (dialled, accepted) = sockets().await;
            let dialled = us.handshake(dialled.into(), Side::Inquires(id), expect);
            tokio::join!(dialled, them.handshake(accepted.into(), Side::Accepts, expect))
        });
        assert_eq!(answer.is_ok(), id == ours);
    }
}

/// A member of a release with this protocol version.
fn of_release(me: u32, version: u8) -> Handshaker {
    let versions = ProtocolRange::of_release(ProtocolVersion(version));
    Handshaker { versions, ..handshaker(me, 9, "s") }
}

#[test]
fn both_ends_of_a_link_use_the_newest_common_version() {
    for (ours, theirs, common) in [(3, 3, 3), (7, 7, 7), (7, 8, 7), (8, 7, 7)] {
        for side in [Side::Connects, Side::ConnectsForHeartbeats] {
            let (us, them) = (of_release(1, ours), of_release(2, theirs));
            let (a, b) = run(async {
                let (dialled, accepted) = sockets().await;
                let dialled = us.handshake(dialled.into(), side, expect);
                tokio::join!(dialled, them.handshake(accepted.into(), Side::Accepts, expect))
            });
            assert_eq!([a, b].map(|end| end.unwrap().1.encoder.version().0), [common; 2]);
        }
    }
}

#[test]
fn without_a_common_version_both_ends_name_both_ranges() {
    let (a, b) = new_peer(&of_release(1, 1), &of_release(2, 3));
    let (a, b) = (a.unwrap_err().to_string(), b.unwrap_err().to_string());
    assert!(a.starts_with("this node speaks protocol versions 1 to 1, the peer speaks 3 to 3"));
    assert!(b.starts_with("this node speaks protocol versions 3 to 3, the peer speaks 1 to 1"));
}

#[test]
fn the_refusal_of_a_newer_release_is_understood() {
    let (refused, _) = new_peer(&of_release(3, 7), &of_release(1, 8));
    let (_, by_dialler) = new_peer(&of_release(1, 8), &of_release(3, 7));
    for refused in [refused, by_dialler] {
        assert_eq!(refused.unwrap_err().to_string(), "it refuses: another process runs as node 3");
    }
}

#[track_caller]
fn check_refused((a, b): Both, expected: &str) {
    let (a, b) = (a.unwrap_err().to_string(), b.unwrap_err().to_string());
    assert!(a.contains(expected) || b.contains(expected), "{a:?} and {b:?}: no {expected:?}");
}

#[test]
fn foreign_peers_are_rejected() {
    let us = handshaker(1, 9, "s");
    check_refused(new_peer(&us, &handshaker(2, 8, "s")), "another cluster");
    check_refused(new_peer(&us, &handshaker(2, 9, "t")), "secret");
    check_refused(new_peer(&us, &handshaker(4, 9, "s")), "node 4 is not expected");
}

#[test]
fn wrong_proofs_are_throttled_and_lock_no_member_out() {
    let (us, begun) = (handshaker(1, 9, "s"), tokio::time::Instant::now());
    run(async {
        for secret in ["a", "b", "c", "s"] {
            let ((dialled, accepted), other) = (sockets().await, handshaker(2, 9, secret));
            let dialled = other.handshake(dialled.into(), Side::Connects, expect);
            let both = tokio::join!(dialled, us.handshake(accepted.into(), Side::Accepts, expect));
            assert_eq!(both.1.is_ok(), secret == "s");
        }
    });
    assert!(begun.elapsed().as_millis() >= 300);
}

#[test]
fn a_duplicate_node_id_is_reported() {
    let (_, refused) = new_peer(&handshaker(1, 9, "s"), &handshaker(3, 9, "s"));
    let refused = refused.unwrap_err();
    assert!(matches!(refused, HandshakeError::Refused { reason: Reason::InUse, .. }), "{refused}");
}

#[test]
fn a_proof_is_good_for_one_direction_only() {
    let us = handshaker(1, 9, "s");
    let challenge = Challenge([5; 16]);
    let (a, b) = (NodeId(1), NodeId(2));
    let proof = us.prove("s", challenge, a, b, &[]);
    assert_eq!(proof, handshaker(2, 9, "s").prove("s", challenge, a, b, &[]));
    assert_ne!(proof, us.prove("s", challenge, b, a, &[]));
    assert_ne!(proof, us.prove("s", Challenge([6; 16]), a, b, &[]));
    assert_ne!(proof, us.prove("t", challenge, a, b, &[]));
    assert_ne!(proof, us.prove("s", challenge, a, b, &[0; 32]), "another connection");
    assert_ne!(random::<16>(), random::<16>());
}

#[test]
fn an_unauthenticated_peer_gets_no_proof() {
    let stranger = handshaker(2, 9, "t");
    let heard = run(async {
        let (dialled, accepted) = sockets().await;
        let listen = async {
            let mut framed = Framed::new(dialled.into());
            let hello = Hello {
                versions: ProtocolRange::SUPPORTED,
                cluster: stranger.cluster,
                node: stranger.me,
                incarnation: Incarnation(7),
                challenge: Challenge([5; 16]),
                proof: Proof::default(),
            };
            framed.send(&Message::Hello(hello)).await.unwrap();
            let greeting = framed.receive_hello().await.unwrap();
            framed.send(&Message::Hello(hello)).await.unwrap();
            (greeting, framed.receive_hello().await)
        };
        let us = handshaker(1, 9, "s");
        tokio::join!(listen, us.handshake(accepted.into(), Side::Accepts, expect)).0
    });
    assert_eq!(heard.0.proof, Proof::default());
    assert!(matches!(heard.1, Err(HandshakeError::Refused { .. })), "{:?}", heard.1);
}

#[test]
fn other_protocols_are_rejected() {
    let refusal = |bytes: &'static [u8]| {
        run(async move {
            let (mut dialled, accepted) = sockets().await;
            dialled.write_all(bytes).await.unwrap();
            dialled.shutdown().await.unwrap();
            let us = handshaker(1, 9, "s");
            us.handshake(accepted.into(), Side::Accepts, expect).await.unwrap_err().to_string()
        })
    };
    assert!(refusal(b"GET / HTTP/1.1\r\n\r\n").contains("does not speak our protocol"));
    assert!(refusal(b"").contains("end of file"));
}
