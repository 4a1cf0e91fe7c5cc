//! Tests of the recorder, and of the series that it builds.

use model::limits::USAGE_POINTS_MAX;
use proptest::prelude::{prop, prop_oneof, proptest};

use super::*;

/// An attempt with 4 CPUs, and its counters.
struct Fixture(UsageRecorder, Reading, IdleRule);

impl Fixture {
    fn new() -> Fixture {
        let rule = IdleRule {
            is_app: false,
            cpu: MilliCpus(4_000),
            has_gpus: false,
            policy: IdlePolicy::default(),
            point_max: Millis::seconds(2),
        };
        Fixture(UsageRecorder::new(false), Reading::default(), rule)
    }

    /// Runs for some seconds, changing the counters in each. Returns the idle seconds.
    fn run(&mut self, seconds: u64, change: impl Fn(&mut Reading)) -> u64 {
        for _ in 0..seconds {
            self.1.at.0 += 1_000;
            change(&mut self.1);
            let point = self.0.add(&self.1).unwrap();
            self.0.track_idle(&point, &self.2);
        }
        self.0.idle_for.0 / 1_000
    }
}

fn cpu(millicpus: u64) -> impl Fn(&mut Reading) {
    move |reading| reading.usage.cpu_micros += millicpus * 1_000
}

proptest! {
    #[test]
    fn series_is_bounded_and_keeps_totals_and_peaks(
        samples in prop::collection::vec(
            (
                prop_oneof![20 => 900..1_100_u64, 1 => 500..5_000_000_u64],
                0..4_000_u64,
                0..1_u64 << 40,
            ),
            1..1_500,
        )
    ) {
        let (mut recorder, mut reading) = (UsageRecorder::new(false), Reading::default());
        for (length, millicpus, memory) in &samples {
            reading.at.0 += length;
            reading.usage.cpu_micros += length * millicpus;
            reading.usage.memory = Bytes(*memory);
            reading.usage.io_written.0 += memory;
            reading.traffic.get_or_insert_default().sent.0 += length;
            recorder.add(&reading);
            assert!(recorder.series.points().len() <= USAGE_POINTS_MAX);
        }
        let points = recorder.series.points();
        assert!(points.windows(2).all(|it| it[0].end.plus(it[1].length) == it[1].end));
        let mut whole = points[0];
        points[1..].iter().for_each(|point| whole.merge(point));
        assert_eq!((whole.end, whole.length), (reading.at, reading.at));
        assert_eq!(whole.cpu_micros, reading.usage.cpu_micros);
        assert_eq!(whole.io_written, reading.usage.io_written);
        assert_eq!(whole.network, reading.traffic);
        assert_eq!(Some(whole.cpu_peak.0), samples.iter().map(|it| it.1).max());
        assert_eq!(Some(whole.memory_peak.0), samples.iter().map(|it| it.2).max());
    }
}

#[test]
fn a_day_has_even_steps_and_its_peak_at_the_right_time() {
    let mut job = Fixture::new();
    job.run(40_000, cpu(1_000));
    job.run(1, |reading| reading.usage.memory_peak = Bytes(77));
    job.run(46_399, cpu(1_000));
    let (step, points) = (job.0.series.step(), job.0.series.points());
    assert_eq!((step, points.len()), (Millis::seconds(512), 169));
    assert!(points[..168].iter().all(|point| point.length == step));
    let peaks = (0..169).filter(|index| points[*index].memory_peak == Bytes(77));
    assert_eq!(peaks.collect::<Vec<_>>(), [40_000 / 512]);
}

#[test]
fn traffic_of_earlier_tasks_is_not_counted() {
    let mut job = Fixture::new();
    job.0 = UsageRecorder::new(true);
    job.1.traffic.get_or_insert_default().received = Bytes(1 << 30);
    job.run(2, |it| it.traffic.get_or_insert_default().received.0 += 5);
    let points = job.0.series.points().iter();
    let received = points.map(|point| point.network.unwrap().received.0);
    assert_eq!(received.collect::<Vec<_>>(), [0, 5]);
}

#[test]
fn only_work_ends_the_idle_time() {
    let mut job = Fixture::new();
    assert_eq!(job.run(120, cpu(0)), 0, "the usage cannot be read");
    assert_eq!(job.run(120, cpu(10)), 120);
    job.run(1, cpu(1_000));
    assert_eq!(job.run(59, cpu(0)), 180, "a burst of a second");
    assert_eq!(job.run(60, cpu(30)), 0);
    assert_eq!(job.run(60, cpu(0)), 60);
    assert_eq!(job.run(60, |it| it.usage.io_read.0 += 1 << 20), 0);
    job.1.at.0 += 3_600_000;
    assert_eq!(job.run(1, cpu(0)), 2, "an hour without readings");
}

#[test]
fn gpus_decide_for_an_attempt_that_has_them() {
    let mut job = Fixture::new();
    job.2.has_gpus = true;
    assert_eq!(job.run(60, cpu(1)), 0, "their usage is unknown");
    job.1.gpus = Some((0, Bytes(1 << 30)));
    assert_eq!(job.run(60, cpu(4_000)), 60);
    job.1.gpus = Some((5, Bytes(1 << 30)));
    assert_eq!(job.run(60, cpu(0)), 0);
}
