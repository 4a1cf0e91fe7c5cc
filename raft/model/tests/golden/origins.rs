//! Samples of who has drained a node, and of who has made the memory of a job automatic.

use model::Timestamp;
use model::jobs::sizing::Sizing;
use model::nodes::{Drain, Node};

use crate::harness::Samples;
use crate::{check, form, records};

#[test]
fn origin_encoding_matches_the_golden_file() {
    let mut samples = Samples::default();
    let drained = Node {
        drained: Some(Drain {
            at: Timestamp(1_700_000_000_600),
            by: Some("root".into()),
        }),
        ..records::node()
    };
    samples.put("node.drained", &drained, &form());
    let sizing = Sizing {
        is_memory_default: true,
        ..Sizing::default()
    };
    samples.put("sizing.is_memory_default", &sizing, &form());
    check(&samples, "origins");
}
