//! Connecting, closing and connection events.

use std::io::{Write, stderr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use sdk::{Client, ConnectOptions, Event, Reconnect};
use tokio::sync::{Mutex, broadcast};

use crate::call::{firemq_call, output, run, start, unit};
use crate::error::{FIREMQ_ERROR_IO, Failure, Result, firemq_error, guard};
use crate::handle::{self, Out};
use crate::publish::Pipeline;
use crate::text::{firemq_str, or_zeroed};

/// The broker reported an error that belongs to no call, such as an unknown delivery tag.
pub const FIREMQ_EVENT_ERROR: i32 = 1;
/// The connection was lost, and the client is reconnecting.
pub const FIREMQ_EVENT_DISCONNECTED: i32 = 2;
pub const FIREMQ_EVENT_RECONNECTED: i32 = 3;
/// The broker blocks publishers. Publishing calls wait until it unblocks them.
pub const FIREMQ_EVENT_BLOCKED: i32 = 4;
pub const FIREMQ_EVENT_UNBLOCKED: i32 = 5;

const MAX_EVENTS: usize = 256;

/// A connection that recovers its topology, subscriptions and unconfirmed publishes when it is
/// lost.
pub struct firemq_client {
    pub(crate) client: Client,
    pub(crate) pipeline: Arc<Pipeline>,
    events: Arc<Mutex<broadcast::Receiver<Event>>>,
    /// The application has asked for an event.
    observed: Arc<AtomicBool>,
}

/// Zero or an empty string selects a member's default.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_connect_options {
    /// The connection name that operators see.
    pub name: firemq_str,
    /// Replaces the URL's user.
    pub user: firemq_str,
    /// A password or access token. Replaces the URL's password.
    pub password: firemq_str,
    /// Replaces the URL's vhost.
    pub vhost: firemq_str,
    /// PEM certificates to trust in addition to the system's.
    pub ca_file: firemq_str,
    /// A PEM certificate chain for mutual TLS. Requires `key_file`.
    pub cert_file: firemq_str,
    pub key_file: firemq_str,
    /// Default 30. A negative value disables heartbeats.
    pub heartbeat_seconds: i32,
    /// The limit of one connection attempt, shared by all hosts. Default 10,000.
    pub timeout_ms: u32,
    /// Closes the client after this many consecutive failed attempts. Default unlimited.
    pub reconnect_max_attempts: u32,
    /// How long calls wait for a reconnection. Default 30,000.
    pub reconnect_wait_ms: u32,
    /// The first backoff delay. Default 100.
    pub reconnect_min_delay_ms: u32,
    /// The longest backoff delay. Default 5,000.
    pub reconnect_max_delay_ms: u32,
    /// Closes the client when the connection is lost.
    pub no_reconnect: bool,
}

#[repr(C)]
pub struct firemq_event {
    /// A FIREMQ_EVENT_ constant.
    pub kind: i32,
    /// The owned cause of an ERROR or DISCONNECTED event, otherwise NULL.
    pub error: *mut firemq_error,
}

/// Connects to a fire://, fires://, ws:// or wss:// URL. The host can be a list of cluster nodes,
/// as in fire://user:password@a,b:5683/vhost. A failed first connection is not retried.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_connect(
    url: firemq_str,
    options: *const firemq_connect_options,
    client: *mut *mut firemq_client,
) -> *mut firemq_call {
    start(|| {
        let out = Out::required(client)?;
        let mut options = or_zeroed(options).apply(ConnectOptions::from_url(url.str("url")?)?)?;
        let (sender, events) = broadcast::channel(MAX_EVENTS);
        let observed = Arc::new(AtomicBool::new(false));
        let has_reader = observed.clone();
        options.on_event = Some(Arc::new(move |event| {
            if let (Event::Error(error), false) = (&event, has_reader.load(Ordering::Relaxed)) {
                drop(writeln!(stderr(), "firemq: {error}"));
            }
            drop(sender.send(event));
        }));
        run(async move {
            tokio::task::yield_now().await; // only the library thread, which blocks SIGPIPE, may write
            let nodes = addresses(&options);
            let client = Client::connect_with(options).await.map_err(|error| connect_failure(error, &nodes))?;
            let pipeline = Pipeline::new(&client, u32::MAX);
            output(out, || handle::new(firemq_client { client, pipeline, events: Arc::new(events.into()), observed }))
        })
    })
}

/// Lists the hosts and ports of a URL, which unlike the URL itself can appear in an error.
fn addresses(options: &ConnectOptions) -> String {
    let first = (options.host.clone(), options.port);
    let format = |(host, port): &(String, u16)| match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    };
    std::iter::once(&first).chain(&options.fallbacks).map(format).collect::<Vec<_>>().join(", ")
}

fn connect_failure(error: sdk::Error, nodes: &str) -> Failure {
    match error {
        sdk::Error::Io(cause) => Failure::new(
            FIREMQ_ERROR_IO,
            format!("cannot connect to {nodes}: {cause}; check the URL and that the broker is running"),
        ),
        other => other.into(),
    }
}

/// Sends buffered output, closes the connection and fails pending calls with FIREMQ_ERROR_CLOSED.
/// Flush publishers first. Closing again does nothing. The handle must still be freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_close(client: *const firemq_client) -> *mut firemq_call {
    start(|| {
        let client = share(client)?;
        run(async move { unit(client.close().await) })
    })
}

/// Never blocks. Without firemq_close, the connection closes in the background once the client, its
/// publishers and its subscriptions are freed and no call is pending.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_client_free(client: *mut firemq_client) {
    handle::free(client);
}

/// Waits until the client is closed, and then fails with the reason.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_closed(client: *const firemq_client) -> *mut firemq_call {
    start(|| {
        let client = share(client)?;
        run(async move { Err(client.closed().await.into()) })
    })
}

/// Waits for the next event. The client keeps the newest 256 unread events. Fails with
/// FIREMQ_ERROR_CLOSED when the client is closed and no event is left.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_next_event(client: *const firemq_client, event: *mut firemq_event) -> *mut firemq_call {
    start(|| {
        let out = Out::required(event)?;
        handle::get(client)?.observed.store(true, Ordering::Relaxed);
        let (events, client) = (handle::get(client)?.events.clone(), share(client)?);
        run(async move {
            let mut events = events.lock().await;
            let (kind, error) = loop {
                let received = tokio::select! {
                    biased;
                    received = events.recv() => received,
                    reason = client.closed() => return Err(reason.into()),
                };
                break match received {
                    Ok(Event::Error(error)) => (FIREMQ_EVENT_ERROR, Some(error)),
                    Ok(Event::Disconnected(error)) => (FIREMQ_EVENT_DISCONNECTED, Some(error)),
                    Ok(Event::Reconnected) => (FIREMQ_EVENT_RECONNECTED, None),
                    Ok(Event::Flow { paused: true }) => (FIREMQ_EVENT_BLOCKED, None),
                    Ok(Event::Flow { paused: false }) => (FIREMQ_EVENT_UNBLOCKED, None),
                    _ => continue, // old events were dropped; the client keeps the sender alive
                };
            };
            output(out, move || {
                let error = error.map_or(std::ptr::null_mut(), |error| Failure::from(error).export());
                firemq_event { kind, error }
            })
        })
    })
}

/// Replaces the password or access token with another of the same user, also for reconnections.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_update_secret(client: *const firemq_client, secret: firemq_str) -> *mut firemq_call {
    start(|| {
        let (client, secret) = (share(client)?, secret.string("secret")?);
        run(async move { unit(client.update_secret(&secret).await) })
    })
}

/// Gets the connection's name in the management API as an owned string. A reconnection changes it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_conn_id(client: *const firemq_client, conn_id: *mut firemq_str) -> *mut firemq_error {
    guard(|| {
        let text = handle::get(client)?.client.conn_id();
        Out::required(conn_id).map(|out| out.set(|| firemq_str::owned(text)))
    })
}

/// Gets the broker's name and version as an owned string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_server(client: *const firemq_client, server: *mut firemq_str) -> *mut firemq_error {
    guard(|| {
        let text = handle::get(client)?.client.server();
        Out::required(server).map(|out| out.set(|| firemq_str::owned(text)))
    })
}

/// Returns a client for an operation, which may outlive the handle.
pub(crate) unsafe fn share(client: *const firemq_client) -> Result<Client> {
    Ok(handle::get(client)?.client.clone())
}

impl firemq_connect_options {
    unsafe fn apply(self, mut options: ConnectOptions) -> Result<ConnectOptions> {
        options.name = self.name.optional("name")?.unwrap_or_else(|| "firemq-c".into());
        options.user = self.user.optional("user")?.unwrap_or(options.user);
        options.password = self.password.optional("password")?.unwrap_or(options.password);
        options.vhost = self.vhost.optional("vhost")?.unwrap_or(options.vhost);
        options.ca_file = self.ca_file.optional("ca_file")?.map(Into::into);
        options.client_cert = match (self.cert_file.optional("cert_file")?, self.key_file.optional("key_file")?) {
            (Some(cert), Some(key)) => Some((cert.into(), key.into())),
            (None, None) => None,
            _ => return Err(Failure::invalid("set both cert_file and key_file, or neither")),
        };
        if self.heartbeat_seconds != 0 {
            options.heartbeat = Duration::from_secs(self.heartbeat_seconds.try_into().unwrap_or(0));
        }
        let millis_or = |ms: u32, default| if ms == 0 { default } else { Duration::from_millis(ms.into()) };
        options.timeout = millis_or(self.timeout_ms, options.timeout);
        let default = Reconnect::default();
        options.reconnect = (!self.no_reconnect).then(|| Reconnect {
            max_attempts: Some(self.reconnect_max_attempts).filter(|attempts| *attempts > 0),
            wait: millis_or(self.reconnect_wait_ms, default.wait),
            min_delay: millis_or(self.reconnect_min_delay_ms, default.min_delay),
            max_delay: millis_or(self.reconnect_max_delay_ms, default.max_delay),
        });
        Ok(options)
    }
}
