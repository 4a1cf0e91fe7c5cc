//! The table of the routes of the REST API, and the OpenAPI document generated from it. The
//! handlers are in the modules of their subjects.

pub mod authz;
mod conditional;
mod openapi;

use std::sync::OnceLock;

use axum::Router;
use axum::http::{HeaderName, header};
use axum::middleware::{from_fn, from_fn_with_state};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::openapi::Access;
use crate::analyses::{self, corrections, runs};
use crate::app::AppState;
use crate::apps::{access, definitions};
use crate::cluster::{self, ca, health, policy, raft, safety, snapshots, software, upgrade, web};
use crate::files::{
    self, changes, download, images::stored_images, kept, kept::shares, logs, results, tasks,
    uploads, views, volumes, volumes::volume_files,
};
use crate::front_end::auth;
use crate::history::{audit, import, usage};
use crate::jobs::{self, control, counts, list, overview, schedules, submit, templates, top};
use crate::metrics;
use crate::nodes::{self, join_tokens};
use crate::notifications::events;
use crate::projects::{self, queues, quota};
use crate::request_limits;
use crate::scheduling::{preview, priority, reservations, why};
use crate::sessions::websocket;
use crate::shared_route::shared;
use crate::study;
use crate::users::{
    self, device_login, identity_providers, keys, leaving, login, login_code, secrets, sign_on,
    tokens,
};

/// The OpenAPI 3.1 document of the API.
pub fn openapi_text() -> String {
    let public = login_routes().merge(public_routes());
    let private = short_routes().merge(long_running_routes());
    openapi::text(&describe(public, private).1)
}

/// All routes, with their authentication and limits.
pub(crate) fn routes(app: &AppState) -> Router<AppState> {
    let short_limit = from_fn(request_limits::short);
    let long_running_limit = from_fn(request_limits::long_running);
    let login = login_routes().route_layer(from_fn(request_limits::read_first));
    let short = short_routes().route_layer(short_limit.clone());
    let long_running = long_running_routes().route_layer(long_running_limit);
    let private = require_auth(app, short.merge(long_running));
    let (routes, _) = describe(login.merge(public_routes()), private);
    // Prometheus and load balancers expect metrics and probes at the root.
    let unversioned = OpenApiRouter::default().routes(routes!(metrics::read_metrics));
    let unversioned = unversioned.route_layer(short_limit);
    let unversioned = require_auth(app, unversioned).merge(probe_routes());
    let views = Router::new()
        .route(views::ROUTE, axum::routing::get(views::read))
        .route_layer(from_fn(request_limits::long_running))
        .route_layer(from_fn(request_limits::count_user))
        .route_layer(from_fn_with_state(app.service.clone(), views::authenticate));
    routes.merge(Router::from(unversioned)).merge(views)
}

/// Requires a valid token, and the permission for the route.
fn require_auth(app: &AppState, routes: OpenApiRouter<AppState>) -> OpenApiRouter<AppState> {
    // Unauthenticated requests take no permit.
    routes.route_layer(shared((
        from_fn_with_state(app.service.clone(), auth::bearer),
        from_fn(authz::authorize),
        from_fn_with_state(app.service.clone(), conditional::conditional),
        from_fn(request_limits::count_user),
    )))
}

fn describe(
    mut public: OpenApiRouter<AppState>,
    mut private: OpenApiRouter<AppState>,
) -> (Router<AppState>, utoipa::openapi::OpenApi) {
    openapi::complete(public.get_openapi_mut(), Access::Public);
    openapi::complete(private.get_openapi_mut(), Access::Token);
    let document = OpenApiRouter::with_openapi(openapi::frame());
    let document = document.nest(api_types::PREFIX, public.merge(private));
    document.split_for_parts()
}

/// The OpenAPI document. Needs no token.
#[utoipa::path(
    get, path = "/openapi.json", tag = "cluster",
    responses((status = 200, body = serde_json::Value, description = "OpenAPI 3.1")),
)]
async fn describe_api() -> ([(HeaderName, &'static str); 1], &'static str) {
    static TEXT: OnceLock<String> = OnceLock::new();
    let text = TEXT.get_or_init(openapi_text);
    ([(header::CONTENT_TYPE, "application/json")], text)
}

/// The login routes, which need no token.
fn login_routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::default()
        .routes(routes!(login::log_in))
        .routes(routes!(login_code::log_in_with_code))
        .routes(routes!(sign_on::begin_sign_on))
        .routes(routes!(sign_on::finish_sign_on))
        .routes(routes!(device_login::log_in_device))
}

/// Routes that need no token and no concurrency permit.
fn public_routes() -> OpenApiRouter<AppState> {
    probe_routes()
        .routes(routes!(cluster::show_cluster))
        .routes(routes!(describe_api))
        .routes(routes!(sign_on::login_methods))
}

/// Liveness and readiness probes.
fn probe_routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::default()
        .routes(routes!(cluster::is_ready))
        .routes(routes!(cluster::is_alive))
}

/// Routes that respond immediately.
fn short_routes() -> OpenApiRouter<AppState> {
    job_routes()
        .merge(analysis_routes())
        .merge(account_routes())
        .merge(cluster_routes())
}

/// Analyses, their runs, and the lists of results.
fn analysis_routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::default()
        .routes(routes!(analyses::list_analyses))
        .routes(routes!(
            analyses::show_analysis,
            analyses::put_analysis,
            analyses::remove_analysis
        ))
        .routes(routes!(analyses::arrange_samples))
        .routes(routes!(runs::start_run))
        .routes(routes!(analyses::status::show_run, corrections::remove_run))
        .routes(routes!(corrections::show_run_form))
        .routes(routes!(corrections::correct_run))
        .routes(routes!(corrections::cancel_run))
        .routes(routes!(corrections::remove_run_inputs))
        .routes(routes!(files::kept::result_list::list_results))
        .routes(routes!(files::kept::result_list::put_title))
}

/// Jobs, nodes and volumes.
fn job_routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::default()
        .routes(routes!(list::list_jobs, submit::submit_job))
        .routes(routes!(counts::count_jobs))
        .routes(routes!(overview::show_overview))
        .routes(routes!(submit::submit_batch))
        .routes(routes!(crate::corrections::reruns::rerun_job))
        .routes(routes!(crate::corrections::scripts::study_scripts))
        .routes(routes!(crate::corrections::provenance::job_provenance))
        .routes(routes!(import::import_jobs))
        .routes(routes!(control::cancel_jobs))
        .routes(routes!(control::update_jobs))
        .routes(routes!(control::suspend_jobs))
        .routes(routes!(control::resume_jobs))
        .routes(routes!(control::requeue_jobs))
        .routes(routes!(jobs::show_job))
        .routes(routes!(control::cancel_job))
        .routes(routes!(control::mark_job_lost))
        .routes(routes!(why::explain_job))
        .routes(routes!(why::check_job))
        .routes(routes!(preview::preview_change))
        .routes(routes!(priority::job_priority))
        .routes(routes!(priority::fair_share))
        .routes(routes!(schedules::list_schedules))
        .routes(routes!(definitions::list_apps))
        .routes(routes!(
            definitions::show_app,
            definitions::put_app,
            definitions::remove_app
        ))
        .routes(routes!(access::create_app_ticket))
        .routes(routes!(
            schedules::show_schedule,
            schedules::put_schedule,
            schedules::remove_schedule
        ))
        .routes(routes!(
            schedules::pause_schedule,
            schedules::resume_schedule
        ))
        .routes(routes!(nodes::list_nodes))
        .routes(routes!(nodes::show_node, nodes::remove_node))
        .routes(routes!(nodes::drain_node, nodes::resume_node))
        .routes(routes!(nodes::drain_gpu, nodes::resume_gpu))
        .routes(routes!(nodes::label_node))
        .routes(routes!(uploads::list_uploads, uploads::create_upload))
        .routes(routes!(uploads::show_upload, uploads::remove_upload))
        .routes(routes!(uploads::put_upload_part))
        .routes(routes!(
            stored_images::list_stored_images,
            stored_images::push_image,
            stored_images::remove_stored_image
        ))
        .routes(routes!(stored_images::share_image))
        .routes(routes!(files::images::image_export::export_image))
        .routes(routes!(files::kept::losses::image_losses))
        .routes(routes!(files::kept::losses::job_losses))
        .routes(routes!(nodes::losses::node_losses))
        .routes(routes!(files::uploads::storage::list_storage))
        .routes(routes!(kept::release_inputs))
        .routes(routes!(crate::files::kept::checkpoints::remove_checkpoints))
        .routes(routes!(kept::list_kept))
        .routes(routes!(kept::keep_job, kept::release_job))
        .routes(routes!(shares::list_shares))
        .routes(routes!(shares::change_guests))
        .routes(routes!(views::view_job))
        .routes(routes!(files::uploads::environments::create_environment))
        .routes(routes!(files::uploads::environments::check_environment))
        .routes(routes!(files::uploads::sheets::read_sheet))
        .routes(routes!(volumes::list_volumes))
        .routes(routes!(volumes::rescan_volume))
        .routes(routes!(
            volumes::show_volume,
            volumes::put_volume,
            volumes::remove_volume
        ))
}

/// Accounts, credentials, secrets and projects.
fn account_routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::default()
        .routes(routes!(login::log_out))
        .routes(routes!(login_code::create_login_code))
        .routes(routes!(device_login::confirm_device))
        .routes(routes!(sign_on::rebind_user))
        .routes(routes!(login::who_am_i))
        .routes(routes!(users::list_users))
        .routes(routes!(users::show_user, users::put_user))
        .routes(routes!(
            quota::user_quota,
            quota::put_quota,
            quota::remove_quota
        ))
        .routes(routes!(quota::reset_user_usage))
        .routes(routes!(users::set_password))
        .routes(routes!(leaving::show_belongings))
        .routes(routes!(leaving::leave))
        .routes(routes!(projects::set_default_project))
        .routes(routes!(tokens::list_tokens, tokens::create_token))
        .routes(routes!(tokens::rotate_token))
        .routes(routes!(
            tokens::list_user_tokens,
            tokens::revoke_user_tokens
        ))
        .routes(routes!(tokens::revoke_token))
        .routes(routes!(keys::list_keys, keys::add_key))
        .routes(routes!(keys::remove_key))
        .routes(routes!(keys::list_user_keys, keys::remove_user_keys))
        .routes(routes!(secrets::list_secrets))
        .routes(routes!(secrets::put_secret, secrets::remove_secret))
        .routes(routes!(study::list_studies))
        .routes(routes!(study::show_study, study::remove_study))
        .routes(routes!(study::run::run_study))
        .routes(routes!(crate::corrections::adoption::recorded_steps))
        .routes(routes!(crate::corrections::adoption::adopt))
        .routes(routes!(templates::list_templates))
        .routes(routes!(
            templates::show_template,
            templates::put_template,
            templates::remove_template
        ))
        .routes(routes!(projects::list_projects))
        .routes(routes!(
            projects::show_project,
            projects::put_project,
            projects::remove_project
        ))
        .routes(routes!(projects::put_member, projects::remove_member))
        .routes(routes!(
            secrets::put_project_secret,
            secrets::remove_project_secret
        ))
        .routes(routes!(projects::project_quota))
        .routes(routes!(projects::reset_project_usage))
}

/// Cluster configuration and status.
fn cluster_routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::default()
        .routes(routes!(queues::list_queues))
        .routes(routes!(
            queues::show_queue,
            queues::put_queue,
            queues::remove_queue
        ))
        .routes(routes!(identity_providers::list_identity_providers))
        .routes(routes!(
            identity_providers::put_identity_provider,
            identity_providers::remove_identity_provider
        ))
        .routes(routes!(identity_providers::test_identity_provider))
        .routes(routes!(usage::report))
        .routes(routes!(audit::read_audit))
        .routes(routes!(audit::can_i))
        .routes(routes!(
            join_tokens::list_join_tokens,
            join_tokens::create_join_token
        ))
        .routes(routes!(join_tokens::revoke_join_token))
        .routes(routes!(metrics::read_metrics))
        .routes(routes!(health::show_health))
        .routes(routes!(raft::raft_status))
        .routes(routes!(raft::state_hash))
        .routes(routes!(raft::put_raft_member))
        .routes(routes!(raft::transfer_leadership))
        .routes(routes!(ca::show_ca, ca::put_ca))
        .routes(routes!(ca::rotate_ca))
        .routes(routes!(ca::finish_ca_rotation))
        .routes(routes!(upgrade::upgrade_status))
        .routes(routes!(policy::show_policy, policy::put_policy))
        .routes(routes!(
            software::show_software_policy,
            software::put_software_policy
        ))
        .routes(routes!(policy::list_licenses))
        .routes(routes!(web::show_web_policy, web::put_web_policy))
        .routes(routes!(
            safety::show_safety_policy,
            safety::put_safety_policy
        ))
        .routes(routes!(reservations::list_reservations))
        .routes(routes!(
            reservations::show_reservation,
            reservations::put_reservation,
            reservations::remove_reservation
        ))
}

/// Routes whose responses wait for events or for a node.
fn long_running_routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::default()
        .routes(routes!(jobs::wait_job))
        .routes(routes!(jobs::usage::job_usage))
        .routes(routes!(jobs::usage::usage_series))
        .routes(routes!(jobs::usage::follow_usage))
        .routes(routes!(top::show_top))
        .routes(routes!(jobs::images::list_images))
        .routes(routes!(results::job_progress))
        .routes(routes!(results::job_summary))
        .routes(routes!(logs::job_logs))
        .routes(routes!(websocket::open_session))
        .routes(routes!(access::app_status))
        .routes(routes!(files::list_files))
        .routes(routes!(
            download::read_file,
            changes::put_file,
            changes::remove_file
        ))
        .routes(routes!(download::archive_files))
        .routes(routes!(tasks::list_tasks))
        .routes(routes!(jobs::diagnosis::diagnose_job))
        .routes(routes!(
            tasks::read_task_files,
            crate::files::tasks::task_removal::remove_task_files
        ))
        .routes(routes!(download::archive_results))
        .routes(routes!(views::view_volume))
        .routes(routes!(jobs::image_ids::job_image))
        .routes(routes!(volume_files::list_volume_files))
        .routes(routes!(
            volume_files::read_volume_files,
            volume_files::put_volume_files
        ))
        .routes(routes!(events::follow_events))
        .routes(routes!(snapshots::save_snapshot))
        .routes(routes!(health::node_diagnostics))
}
