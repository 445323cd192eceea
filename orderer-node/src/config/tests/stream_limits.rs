//! Fabric 3.1.6's limits on the number of streams.

use std::num::NonZeroU32;

use frontend_shim::api::service::StreamLimits;

use super::*;

const LIMITS: &str = "General:
  MaxConcurrentStreams: 1
  Limits:
    DeliverSeekTimeout: 2s
    Concurrency:
      DeliverPreAuth: 3
      DeliverService: 4
      DeliverHeaderService: 5
      ClusterReplication: 6
      BroadcastPreAuth: 7
      BroadcastService: 8
";

fn text() -> String {
    MINIMAL.replacen("General:\n", LIMITS, 1)
}

#[test]
fn each_key_sets_its_own_limit() {
    let expected = StreamLimits {
        per_connection: NonZeroU32::new(1),
        seek_timeout: Some(Duration::from_secs(2)),
        deliver_waiting: NonZeroU32::new(3),
        deliver_blocks: NonZeroU32::new(4),
        deliver_headers: NonZeroU32::new(5),
        replication: NonZeroU32::new(6),
        broadcast_waiting: NonZeroU32::new(7),
        broadcast_active: NonZeroU32::new(8),
    };
    assert_eq!(config(&text()).grpc.streams, expected);
}

#[test]
fn zero_and_fabrics_negative_values_switch_a_limit_off() {
    for (limit, timeout) in [("0", "0"), ("-1", "-1"), ("-1", "-30s")] {
        let variables = [
            ("ORDERER_GENERAL_LIMITS_CONCURRENCY_DELIVERSERVICE", limit),
            ("ORDERER_GENERAL_LIMITS_DELIVERSEEKTIMEOUT", timeout),
        ];
        let streams = parse_with(&text(), &variables).unwrap().config.grpc.streams;
        assert_eq!((streams.deliver_blocks, streams.seek_timeout), (None, None), "{limit} {timeout}");
    }
}
