//! Finishes a rotation of the CA, and raises an alarm if nodes do not renew their certificates.

use std::time::Duration;

use model::cluster::alarm::CERTIFICATE_RENEWAL;
use model::cluster::certificate::CaChange;
use model::command::SetAlarm;
use model::nodes::{Node, NodeStatus};
use model::store::ReplicatedStore;
use model::{Command, Millis, State, Timestamp};

use super::context::LeaderContext;

/// Interval of the checks, each of which reads all nodes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A rotation that takes longer raises the alarm.
const ROTATION_TIME_MAX: Millis = Millis::seconds(3_600);

pub(super) async fn run(ctx: LeaderContext) {
    loop {
        let commands = {
            let state = ctx.raft.read();
            [finish_rotation(&state), alarm(&state, ctx.raft.now())]
        };
        for command in commands.into_iter().flatten() {
            ctx.propose(command).await;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn finish_rotation(state: &State) -> Option<Command> {
    let rotation = state.authority().rotation_in_progress()?;
    let is_complete = state.nodes_awaited_by_rotation().next().is_none();
    is_complete.then_some(Command::ChangeCa(CaChange::FinishRotation(
        rotation.generation,
    )))
}

/// Describes a rotation that has taken too long. The old CA is trusted until it ends.
fn stalled_rotation(state: &State, now: Timestamp) -> Option<String> {
    let rotation = state.authority().rotation_in_progress();
    rotation.filter(|it| now.since(it.started_at) > ROTATION_TIME_MAX)?;
    let name = &state.nodes_awaited_by_rotation().next()?.name;
    Some(format!(
        "the rotation of the CA waits for {name}: see its log, or run `goctl admin ca finish`"
    ))
}

/// Returns the command that raises or clears the alarm, if that is due.
fn alarm(state: &State, now: Timestamp) -> Option<Command> {
    // Nodes that are away renew when they return.
    let is_overdue = |node: &&Node| {
        matches!(node.status, NodeStatus::Ready | NodeStatus::NotReady)
            && node.certificate.is_some_and(|own| own.is_overdue(now))
    };
    let message = state.nodes().find(is_overdue).map(|node| {
        let name = &node.name;
        format!("{name} has not renewed its certificate: see its log and `goctl admin ca status`")
    });
    let message = stalled_rotation(state, now).or(message);
    let raised = (state.alarms()).find(|alarm| alarm.name == CERTIFICATE_RENEWAL);
    (raised.map(|alarm| &alarm.message) != message.as_ref()).then(|| {
        let name = CERTIFICATE_RENEWAL.into();
        Command::SetAlarm(SetAlarm { name, message })
    })
}

#[cfg(test)]
mod tests {
    use model::cluster::certificate::CaRotation;
    use model::command::{InitCluster, RegisterNode};
    use model::{ClusterId, EntryMeta, LogIndex, Reply};

    use super::*;

    const START: Timestamp = Timestamp(1_767_225_600_000);

    #[test]
    fn rotation_that_waits_for_an_hour_raises_the_alarm_until_it_ends() {
        let (mut state, mut index) = (State::default(), 0);
        let mut apply = |state: &mut State, command: Option<Command>| {
            index += 1;
            let at = EntryMeta {
                index: LogIndex(index),
                time: START,
            };
            let reply = command.map(|command| state.apply(at, command).0);
            assert!(
                !matches!(reply, None | Some(Reply::Rejected(_))),
                "{reply:?}"
            );
        };
        let init = InitCluster {
            cluster: ClusterId([7; 16]),
            name: "lab".into(),
            head_name: "head1".into(),
            head_key: [1; 32],
            head_info: model::nodes::NodeInfo::default(),
            admin: "admin".into(),
            admin_password: String::new(),
            timeouts: model::cluster::policy::Timeouts::default(),
        };
        apply(&mut state, Some(Command::InitCluster(init)));
        let register = RegisterNode {
            node: model::id::FIRST_HEAD_ID,
            info: model::nodes::NodeInfo::default(),
        };
        apply(&mut state, Some(Command::RegisterNode(register)));
        let start = CaChange::StartRotation(CaRotation {
            generation: 2,
            ..CaRotation::default()
        });
        apply(&mut state, Some(Command::ChangeCa(start)));
        let limit = START.plus(ROTATION_TIME_MAX);
        let late = limit.plus(Millis(1));
        assert_eq!(finish_rotation(&state), None);
        assert_eq!(alarm(&state, limit), None);

        let raise = alarm(&state, late);
        apply(&mut state, raise);
        let messages: Vec<_> = state.alarms().map(|it| it.message.as_str()).collect();
        assert!(matches!(messages[..], [text] if text.contains("waits for head1")));
        assert_eq!(alarm(&state, late), None, "it is raised once");

        let finish = Command::ChangeCa(CaChange::FinishRotation(2));
        apply(&mut state, Some(finish));
        let clear = alarm(&state, late);
        apply(&mut state, clear);
        assert_eq!(state.alarms().count(), 0);
    }
}
