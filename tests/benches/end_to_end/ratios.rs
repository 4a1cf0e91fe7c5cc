//! The limit of each ratio. `docs/src/concepts/performance.md` has the measured values.
//!
//! A limit leaves more room where the two sides of a ratio do different work, because processors
//! differ in what they do fast. Tighten it when a change improves its figure.

use Limit::{AtLeast, AtMost};

/// The values of a ratio with which a run passes.
#[derive(Clone, Copy)]
pub(crate) enum Limit {
    AtLeast(f64),
    AtMost(f64),
}

/// Of ten times the work.
const LINEAR_GROWTH: Limit = AtMost(14.0);
const NO_GROWTH: Limit = AtMost(1.5);

/// Returns `None` for an unknown ratio.
pub(crate) fn limit(metric: &str) -> Option<Limit> {
    Some(match metric {
        "submit_single_to_etcd" => AtLeast(0.46),
        "docker_rate_ratio" => AtLeast(4.2),

        "study_300_to_xargs" => AtLeast(0.85),
        "study_3000_to_xargs" => AtLeast(0.68),
        "study_300_disk_to_folder" => AtMost(3.5),
        "study_3000_disk_to_folder" => AtMost(1.6),
        "separate_jobs_to_xargs" => AtLeast(0.5),
        "two_arrays_to_xargs" => AtLeast(0.72),
        "printing_tasks_to_xargs" => AtLeast(0.17),
        "two_printing_arrays_to_xargs" => AtLeast(0.16),
        "printing_task_calls_to_goal" => AtMost(5.5),

        "process_tasks_to_xargs" => AtLeast(0.28),
        "docker_tasks_to_xargs" => AtLeast(0.24),
        "process_tasks_to_hyperqueue" => AtLeast(1.0),
        "process_tasks_time_tenfold" => LINEAR_GROWTH,
        "process_tasks_memory_tenfold" => NO_GROWTH,

        "writing_tasks_to_xargs" => AtLeast(0.15),
        "task_with_input_to_plain" => AtMost(1.5),
        "task_with_results_to_plain" => AtMost(1.5),
        "task_with_results_on_volume_to_plain" => AtMost(2.5),
        "task_with_volume_to_plain" => AtMost(1.5),
        "task_with_output_to_plain" => AtMost(2.0),
        "task_with_keep_on_to_plain" => AtMost(2.0),
        "task_with_all_options_to_plain" => AtMost(2.5),
        "task_with_all_options_system_calls" => AtMost(900.0),
        "task_with_all_options_threads" => AtMost(1.0),
        "task_with_all_options_syncs" => AtMost(20.0),

        "small_files_to_volume_to_cp" => AtLeast(0.25),
        "small_files_with_output_to_plain" => AtLeast(0.17),
        "small_files_with_keep_on_to_plain" => AtLeast(0.3),
        "keeping_time_hundredfold_upload" => AtMost(2.0),

        "array_logs_small_to_find"
        | "array_logs_large_to_find"
        | "array_ps_small_to_find"
        | "array_ps_large_to_find"
        | "array_sacct_small_to_find"
        | "array_sacct_large_to_find" => AtMost(0.95),
        "array_logs_time_tenfold" | "array_ps_time_tenfold" | "array_sacct_time_tenfold" => {
            LINEAR_GROWTH
        }
        "array_logs_memory_tenfold" | "array_ps_memory_tenfold" | "array_sacct_memory_tenfold" => {
            NO_GROWTH
        }
        "array_logs_round_trips" => AtMost(5.0),
        "array_ps_round_trips" | "array_sacct_round_trips" => AtMost(18.0),

        "results_merge_to_download" => AtMost(1.8),
        "results_keep_to_plain" => AtMost(1.35),
        "results_keep_per_task_to_100_ms" => AtMost(0.02),
        "results_keep_time_tenfold" | "results_merge_time_tenfold" => LINEAR_GROWTH,
        "results_kept_reading_to_node" => AtLeast(0.95),
        "results_50_readers_to_4" => AtLeast(0.9),
        "results_head_memory_tenfold" => AtMost(1.7),

        "volume_study_traffic_percent" => AtMost(1.0),
        "volume_study_memory_tenfold" => AtMost(1.5),
        "correction_time_tenfold" => AtMost(11.0),
        "correction_to_one_second" => AtMost(1.0),
        "first_study_to_snakemake" => AtLeast(8.0),
        "unchanged_study_to_snakemake" => AtLeast(10.0),
        "edited_study_to_snakemake" => AtLeast(2.0),
        "unchanged_study_time_tenfold" => AtMost(11.0),
        "unchanged_study_to_3_seconds" => AtMost(1.0),
        "run_page_to_200_ms" | "result_search_to_200_ms" => AtMost(1.0),

        // A processor without SHA instructions reaches about half of the measured speeds.
        "upload_1gb_to_curl" => AtLeast(0.13),
        "upload_1gb_one_head_to_curl" | "download_1gb_to_curl" => AtLeast(0.2),
        "get_1gb_one_head_to_curl"
        | "get_file_1gb_one_head_to_curl"
        | "get_again_1gb_one_head_to_curl"
        | "keep_1gb_one_head_to_curl" => AtLeast(0.25),
        "results_of_1gb_one_head_to_curl" => AtLeast(2.0),
        "cp_from_volume_to_slow_link" => AtLeast(0.9),
        "cp_to_volume_1gb_one_head_to_curl" => AtLeast(0.2),
        "cp_from_volume_1gb_one_head_to_curl" => AtLeast(0.4),
        // What a file of 1 GB takes beyond one of 100 MB, which does not fill all buffers.
        "transfer_goctl_memory_per_byte"
        | "transfer_head_memory_per_byte"
        | "transfer_worker_memory_per_byte" => AtMost(0.08),
        _ if metric.starts_with("python_") => AtLeast(0.8),
        "upload_small_files_to_tar" => AtLeast(0.35),
        "download_small_files_to_tar" => AtLeast(0.28),
        "upload_memory_tenfold" => AtMost(2.0),
        "download_memory_tenfold" => NO_GROWTH,

        "image_push_and_run_to_registry" => AtMost(1.0),
        "image_goctl_memory_tenfold" | "image_node_memory_tenfold" => NO_GROWTH,
        _ => return None,
    })
}
