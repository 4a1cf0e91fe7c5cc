//! The requests of one SSH connection: login, channels and their settings.
//!
//! `russh` reads no further packet while a method runs, so after the login none of them waits. It
//! refuses what has no method here: passwords, certificates, `-R`, and Unix sockets.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use api_types::sessions::{ExecRequest, Program, WindowSize};
use model::JobRef;
use russh::keys::{Algorithm, HashAlg, PublicKey};
use russh::server::{Auth, ChannelOpenHandle, Msg, PublicKeyOffer, Session, VerifiedPublicKey};
use russh::{ChannelId, ChannelOpenFailure, Disconnect, Error, Pty, Sig};
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::channel::{Channel, describe, reject};
use super::input::{CHANNEL_BYTES, Input, window_size};
use crate::admission::connections::Connection;
use crate::admission::pool::Permit;
use crate::limits::ssh::{
    CLOSED_CHANNELS_BYTES_MAX, LOGIN_ATTEMPTS_MAX, VARIABLES_BYTES_MAX, VARIABLES_MAX,
};
use crate::service::Service;
use crate::service::caller::RequestInfo;
use crate::sessions::key_login::KeyLogin;

/// The hosts to which connections are forwarded. They all mean the job.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The other end of a connection.
pub(super) struct Client {
    pub(super) address: IpAddr,
    /// The job that a proxy command has named. It replaces the user name.
    pub(super) target: Option<JobRef>,
    pub(super) connection: Connection,
    pub(super) logged_in: Option<oneshot::Sender<KeyLogin>>,
}

/// The state of one connection.
pub(super) struct Handler {
    service: Service,
    client: Client,
    offers: usize,
    login: Option<Arc<KeyLogin>>,
    channels: HashMap<ChannelId, ChannelState>,
    /// Memory of the channels that the gateway has closed first. `russh` never frees it.
    closed_channels_bytes: Option<Permit>,
    tasks: TaskTracker,
}

struct ChannelState {
    input: Arc<Input>,
    /// Present until the client has named the program.
    setup: Option<Setup>,
    _closed: DropGuard,
}

/// A session channel, and the settings for its process.
struct Setup {
    channel: Channel,
    env: BTreeMap<String, String>,
    terminal: Option<WindowSize>,
}

impl Setup {
    /// Sets a variable. Returns false if it is invalid or exceeds a limit.
    fn set_variable(&mut self, name: &str, value: &str) -> bool {
        let sizes = self
            .env
            .iter()
            .map(|(name, value)| name.len() + value.len());
        let is_accepted = self.env.len() < VARIABLES_MAX
            && sizes.sum::<usize>() + name.len() + value.len() <= VARIABLES_BYTES_MAX
            && !name.is_empty()
            && !name.contains(['=', '\0'])
            && !value.contains('\0');
        if is_accepted {
            self.env.insert(name.into(), value.into());
        }
        is_accepted
    }
}

impl Handler {
    /// Creates the handler of a new connection. `tasks` tracks its channels.
    pub(super) fn new(service: Service, client: Client, tasks: TaskTracker) -> Handler {
        Handler {
            service,
            client,
            offers: 0,
            login: None,
            channels: HashMap::new(),
            closed_channels_bytes: None,
            tasks,
        }
    }

    /// Registers a new channel, or returns the limit that it exceeds.
    fn add_channel(&mut self, channel: russh::Channel<Msg>) -> Result<Channel, String> {
        let is_finished = |state: &ChannelState| Arc::strong_count(&state.input) == 1;
        let finished = self.channels.extract_if(|_, state| is_finished(state));
        for input in finished.filter_map(|(_, state)| Arc::into_inner(state.input)) {
            match &mut self.closed_channels_bytes {
                Some(retained) => retained.merge(input.into_memory()),
                None => self.closed_channels_bytes = Some(input.into_memory()),
            }
        }
        let retained = self.closed_channels_bytes.as_ref();
        if retained.is_some_and(|bytes| bytes.count() > CLOSED_CHANNELS_BYTES_MAX) {
            return Err("this connection has had too many channels: open a new one".into());
        }
        let login = self.login.clone().ok_or("not logged in")?;
        let permit = login.caller.permit(&self.service.admission.ssh_channels);
        let permit = permit.map_err(|error| describe(&error))?;
        let user = login.caller.client();
        let memory = self
            .service
            .admission
            .ssh_queue_bytes
            .acquire(&user, CHANNEL_BYTES);
        let memory = memory.map_err(|error| describe(&error))?;
        let (input, output) = channel.split();
        let input = Arc::new(Input::new(input, memory));
        let closed = CancellationToken::new();
        let state = ChannelState {
            input: input.clone(),
            setup: None,
            _closed: closed.clone().drop_guard(),
        };
        self.channels.insert(output.id(), state);
        Ok(Channel {
            login,
            input,
            output,
            closed,
            _permit: permit,
        })
    }

    /// Counts a message whose content has this size. Must be called for every message other than
    /// data. Returns the settings of the channel, if it has no process yet.
    fn on_message(&mut self, id: ChannelId, bytes: usize) -> Option<&mut Setup> {
        let state = self.channels.get_mut(&id)?;
        state.input.count_message(bytes);
        state.setup.as_mut()
    }

    /// Starts the process of a channel. An error is reported on its standard error, because the
    /// response to the request has no room for a reason.
    fn start(
        &mut self,
        id: ChannelId,
        program: Option<Program>,
        session: &mut Session,
    ) -> Result<(), Error> {
        let state = self.channels.get_mut(&id);
        let Some((program, setup)) = program.and_then(|it| Some((it, state?.setup.take()?))) else {
            return session.channel_failure(id);
        };
        let request = ExecRequest {
            program,
            env: setup.env,
            terminal: setup.terminal,
        };
        let exec = setup.channel.exec(request, session.handle());
        self.tasks.spawn(exec);
        session.channel_success(id)
    }
}

fn fingerprint(key: &PublicKey) -> String {
    key.fingerprint(HashAlg::Sha256).to_string()
}

fn respond(session: &mut Session, id: ChannelId, is_accepted: bool) -> Result<(), Error> {
    if is_accepted {
        session.channel_success(id)
    } else {
        session.channel_failure(id)
    }
}

impl russh::server::Handler for Handler {
    type Error = Error;

    /// Does not depend on the job: the client may have only the public key.
    async fn auth_publickey_offered(
        &mut self,
        _user: &str,
        offer: PublicKeyOffer<'_>,
    ) -> Result<Auth, Error> {
        if self.offers == 0 {
            self.service.prepare_key_login(self.client.address).await;
        }
        // `russh` does not count accepted offers.
        self.offers += 1;
        let is_accepted = self.offers <= LOGIN_ATTEMPTS_MAX
            && *offer.algorithm != Algorithm::Rsa { hash: None }
            && (self.service).is_registered_key(&fingerprint(offer.public_key));
        Ok(if is_accepted {
            Auth::Accept
        } else {
            Auth::reject()
        })
    }

    async fn auth_publickey(
        &mut self,
        user: &str,
        key: VerifiedPublicKey<'_>,
    ) -> Result<Auth, Error> {
        let Some(id) = self.client.target.or_else(|| user.parse().ok()) else {
            return Ok(Auth::reject());
        };
        let request = RequestInfo {
            source_ip: self.client.address,
            text: format!("SSH {id}"),
        };
        let login = (self.service).login_with_key(id, fingerprint(key.public_key), request);
        self.login = Box::pin(login).await.ok().map(Arc::new);
        Ok(self.login.as_ref().map_or(Auth::reject(), |_| Auth::Accept))
    }

    async fn auth_succeeded(&mut self, session: &mut Session) -> Result<(), Error> {
        let login = self.login.as_deref().ok_or(Error::Inconsistent)?;
        let logged_in = self.client.logged_in.take().ok_or(Error::Inconsistent)?;
        if let Err(error) = self
            .client
            .connection
            .set_user(|pool| login.caller.permit(pool))
        {
            return session.disconnect(Disconnect::TooManyConnections, &describe(&error), "");
        }
        logged_in.send(login.clone()).map_err(|_| Error::Disconnect)
    }

    async fn channel_open_session(
        &mut self,
        channel: russh::Channel<Msg>,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Result<(), Error> {
        let id = channel.id();
        match self.add_channel(channel) {
            Ok(channel) => {
                let state = self.channels.get_mut(&id).ok_or(Error::Inconsistent)?;
                state.setup = Some(Setup {
                    channel,
                    env: BTreeMap::new(),
                    terminal: None,
                });
                reply.accept().await;
            }
            Err(reason) => reject(reply, &ChannelOpenFailure::ResourceShortage, reason).await,
        }
        Ok(())
    }

    async fn channel_open_direct_tcpip(
        &mut self,
        channel: russh::Channel<Msg>,
        host: &str,
        port: u32,
        _originator_address: &str,
        _originator_port: u32,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Result<(), Error> {
        let (true, Ok(port)) = (LOOPBACK_HOSTS.contains(&host), u16::try_from(port)) else {
            let reason = "only ports of the job can be forwarded: use the host `localhost`";
            let kind = ChannelOpenFailure::AdministrativelyProhibited;
            reject(reply, &kind, reason.into()).await;
            return Ok(());
        };
        match self.add_channel(channel) {
            Ok(channel) => drop(self.tasks.spawn(channel.forward(port, reply))),
            Err(reason) => reject(reply, &ChannelOpenFailure::ResourceShortage, reason).await,
        }
        Ok(())
    }

    async fn channel_close(&mut self, id: ChannelId, _: &mut Session) -> Result<(), Error> {
        self.channels.remove(&id);
        Ok(())
    }

    async fn pty_request(
        &mut self,
        id: ChannelId,
        term: &str,
        columns: u32,
        rows: u32,
        _pixel_width: u32,
        _pixel_height: u32,
        modes: &[(Pty, u32)],
        session: &mut Session,
    ) -> Result<(), Error> {
        let setup = self.on_message(id, term.len() + size_of_val(modes));
        let is_accepted = setup.is_some();
        if let Some(setup) = setup {
            setup.terminal = Some(window_size(columns, rows));
            setup.set_variable("TERM", term);
        }
        respond(session, id, is_accepted)
    }

    async fn env_request(
        &mut self,
        id: ChannelId,
        name: &str,
        value: &str,
        session: &mut Session,
    ) -> Result<(), Error> {
        let setup = self.on_message(id, name.len() + value.len());
        let is_accepted = setup.is_some_and(|setup| setup.set_variable(name, value));
        respond(session, id, is_accepted)
    }

    async fn shell_request(&mut self, id: ChannelId, session: &mut Session) -> Result<(), Error> {
        self.on_message(id, 0);
        self.start(id, Some(Program::Shell), session)
    }

    async fn exec_request(
        &mut self,
        id: ChannelId,
        command: &[u8],
        session: &mut Session,
    ) -> Result<(), Error> {
        self.on_message(id, command.len());
        let command = String::from_utf8(command.into()).ok();
        self.start(id, command.map(Program::CommandLine), session)
    }

    async fn subsystem_request(
        &mut self,
        id: ChannelId,
        name: &str,
        session: &mut Session,
    ) -> Result<(), Error> {
        self.on_message(id, name.len());
        self.start(id, (name == "sftp").then_some(Program::Sftp), session)
    }

    async fn x11_request(
        &mut self,
        id: ChannelId,
        _single_connection: bool,
        protocol: &str,
        cookie: &str,
        _screen: u32,
        session: &mut Session,
    ) -> Result<(), Error> {
        self.on_message(id, protocol.len() + cookie.len());
        session.channel_failure(id)
    }

    async fn agent_request(&mut self, id: ChannelId, _: &mut Session) -> Result<bool, Error> {
        self.on_message(id, 0);
        Ok(false)
    }

    // The task of the channel takes the following messages from its queue, in order with the data.

    async fn signal(&mut self, id: ChannelId, signal: Sig, _: &mut Session) -> Result<(), Error> {
        let bytes = match signal {
            Sig::Custom(name) => name.len(),
            _ => 0,
        };
        self.on_message(id, bytes);
        Ok(())
    }

    async fn window_change_request(
        &mut self,
        id: ChannelId,
        _columns: u32,
        _rows: u32,
        _pixel_width: u32,
        _pixel_height: u32,
        _: &mut Session,
    ) -> Result<(), Error> {
        self.on_message(id, 0);
        Ok(())
    }

    async fn channel_eof(&mut self, id: ChannelId, _: &mut Session) -> Result<(), Error> {
        self.on_message(id, 0);
        Ok(())
    }

    async fn window_adjusted(
        &mut self,
        id: ChannelId,
        _size: u32,
        _: &mut Session,
    ) -> Result<(), Error> {
        self.on_message(id, 0);
        Ok(())
    }

    async fn data(&mut self, id: ChannelId, data: &[u8], _: &mut Session) -> Result<(), Error> {
        if let Some(state) = self.channels.get(&id) {
            state.input.count_data(data.len());
        }
        Ok(())
    }

    async fn extended_data(
        &mut self,
        id: ChannelId,
        _kind: u32,
        data: &[u8],
        session: &mut Session,
    ) -> Result<(), Error> {
        self.on_message(id, 0);
        self.data(id, data, session).await
    }
}
