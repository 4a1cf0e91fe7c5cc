//! The processes that compute on each card, and the MIG instances in which they do.

use std::collections::BTreeMap;

use model::Bytes;

use super::{CSV, ask_each, list_devices, rows, run};

/// A process on one card.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GpuProcess {
    /// Its id on the host.
    pub pid: u32,
    /// `None` if the driver does not report it.
    pub memory: Option<Bytes>,
    /// True if it has the following details.
    pub is_described: bool,
    /// True if it also draws, as the compositor of a desktop does.
    pub draws: bool,
    /// The numbers of the MIG devices whose memory it uses; empty if that is not known.
    pub devices: Vec<u32>,
}

/// The UUID of the card and the number of the device, by the UUID of each MIG instance.
///
/// # Errors
/// Says how `nvidia-smi` failed.
pub async fn instances() -> Result<BTreeMap<String, (String, u32)>, String> {
    let (mut found, mut card) = (BTreeMap::new(), "");
    for line in list_devices().await?.lines() {
        match Vec::from_iter(line.split([' ', ':', ')']).filter(|word| !word.is_empty()))[..] {
            ["GPU", .., uuid] => card = uuid,
            ["MIG", .., number, _, uuid] => found.extend(
                number
                    .parse()
                    .map(|number| (uuid.into(), (card.into(), number))),
            ),
            _ => {}
        }
    }
    Ok(found)
}

/// The processes of the cards with these UUIDs, without the details of [`describe`].
pub async fn list(cards: &[String]) -> BTreeMap<String, Vec<GpuProcess>> {
    let answers = ask_each(
        cards,
        &["--query-compute-apps=gpu_uuid,pid,used_gpu_memory", CSV],
    )
    .await;
    let each = answers.into_iter().filter_map(|(card, text)| {
        let text = text.ok()?;
        let own = rows::<3>(&text)
            .filter(|[uuid, ..]| uuid == card)
            .filter_map(|[_, pid, mib]| {
                let memory = mib.parse().ok().map(|mib: u32| Bytes::mebi(mib.into()));
                Some(GpuProcess {
                    pid: pid.parse().ok()?,
                    memory,
                    ..GpuProcess::default()
                })
            });
        Some((card.clone(), own.collect()))
    });
    each.collect()
}

/// The processes of one card with their details, but without their memory. This query is slow.
pub async fn describe(card: &str) -> Vec<GpuProcess> {
    parse_report(&run(&["-q", "-i", card]).await.unwrap_or_default())
}

fn parse_report(text: &str) -> Vec<GpuProcess> {
    let (mut processes, mut devices) = (Vec::<GpuProcess>::new(), Vec::new());
    let (mut index, mut instance) = (None, "");
    for (name, value) in text.lines().filter_map(|line| line.split_once(" : ")) {
        let value = value.trim();
        match name.trim() {
            "Index" => index = value.parse::<u32>().ok(),
            // Devices have it with a capital, and processes without.
            "GPU Instance ID" => devices.extend(index.take().map(|index| (value, index))),
            "GPU instance ID" => instance = value,
            "Process ID" => processes.extend(value.parse().map(|pid| {
                GpuProcess {
                    pid,
                    is_described: true,
                    devices: devices
                        .iter()
                        .filter(|(own, _)| *own == instance)
                        .map(|(_, index)| *index)
                        .collect(),
                    ..GpuProcess::default()
                }
            })),
            "Type" if value.contains('G') => processes
                .last_mut()
                .into_iter()
                .for_each(|last| last.draws = true),
            _ => {}
        }
    }
    processes
}

#[cfg(test)]
mod tests {
    #[test]
    fn process_uses_all_devices_of_its_gpu_instance() {
        let report = "Index : 0\nGPU Instance ID : 2\nIndex : 1\nGPU Instance ID : 2\n\
            Index : 2\nGPU Instance ID : 3\nGPU instance ID : 2\nProcess ID : 7\nType : C\n\
            GPU instance ID : N/A\nProcess ID : 8\nType : C+G\n";
        let found = super::parse_report(report)
            .into_iter()
            .map(|it| (it.pid, it.draws, it.devices));
        assert_eq!(
            Vec::from_iter(found),
            [(7, false, vec![0, 1]), (8, true, vec![])]
        );
    }
}
