//! One connection to the broker, logged in: frames in, staged bytes out.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_core::Stream;
use futures_util::sink::{Sink, SinkExt};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{verify_server_name, WebPkiServerVerifier};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{self, crypto, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio_rustls::TlsConnector;
use tokio_tungstenite::tungstenite::{self, protocol::WebSocketConfig};
use tokio_tungstenite::WebSocketStream;

use crate::error::Error;
use crate::options::{Compression, ConnectOptions};
use crate::wire::{self, op, Encoder, Frame, MAX_DELIVERY};

mod login;
mod progress;
mod scram;
#[cfg(feature = "zstd")]
mod zstd;

/// What one read asks the system for.
const READ_BUFFER: usize = 64 << 10;
const ZSTD_MISSING: &str = "cannot use zstd compression: this build of the client omits it; rebuild it with the Cargo \
    feature \"zstd\" (the C library: without FIREMQ_ZSTD=0), or turn compression off";

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

type Io = Box<dyn Socket>;
type WebSocket = WebSocketStream<progress::Progress>;

/// A connection behind welcome.
pub(crate) struct Connection {
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
    pub(crate) id: String,
    pub(crate) server: String,
    pub(crate) max_frame: usize,
    pub(crate) has_streams: bool,
    pub(crate) heartbeat: Duration,
    /// Reported to the application when the connection starts.
    pub(crate) warning: Option<Error>,
}

/// Gives received frames.
pub(crate) struct Reader {
    source: Source,
    /// The largest frame.
    limit: usize,
    #[cfg(feature = "zstd")]
    zstd: Option<zstd::Decompressor>,
}

enum Source {
    Stream { io: ReadHalf<Io>, buf: BytesMut },
    WebSocket { messages: futures_util::stream::SplitStream<WebSocket>, next: Option<Bytes>, received: Arc<AtomicBool> },
}

/// Sends frames. What it has taken it keeps until it is sent, so that a call may be given up and made again.
pub(crate) struct Writer {
    sink: Destination,
    buf: Vec<u8>,
    sent: usize,
    /// Takes the frames instead of `buf`, and refills `buf` outside the state's lock.
    #[cfg(feature = "zstd")]
    zstd: Option<zstd::Compressor>,
}

enum Destination {
    Stream(WriteHalf<Io>),
    WebSocket(futures_util::stream::SplitSink<WebSocket, tungstenite::Message>),
}

fn eof() -> Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the broker closed the connection").into()
}

fn of_web_socket(e: tungstenite::Error) -> Error {
    match e {
        tungstenite::Error::Io(e) => e.into(),
        tungstenite::Error::ConnectionClosed | tungstenite::Error::AlreadyClosed => eof(),
        e => io::Error::other(e.to_string()).into(),
    }
}

impl Source {
    fn next(&mut self, limit: usize) -> Result<Option<Frame>, Error> {
        match self {
            Source::Stream { buf, .. } => {
                if buf.starts_with(b"AMQP") {
                    // 0-9-1 4.2.2: the answer to a wrong header
                    return Err(Error::protocol(
                        "this is a port for AMQP 0-9-1; the FireMQ protocol has its own, 5673 by default",
                    ));
                }
                wire::next_frame(buf, limit)
            }
            Source::WebSocket { next, .. } => next.take().map(|b| wire::frame(b, limit)).transpose(),
        }
    }
}

impl Reader {
    /// The next frame of those that came; none: fill has to bring more.
    pub(crate) fn next(&mut self) -> Result<Option<Frame>, Error> {
        #[cfg(feature = "zstd")]
        if let Some(zstd) = &mut self.zstd {
            return zstd.next(self.limit, || self.source.next(self.limit));
        }
        self.source.next(self.limit)
    }

    /// Waits for more to come. It may be given up and called again.
    pub(crate) async fn fill(&mut self) -> Result<(), Error> {
        match &mut self.source {
            Source::Stream { io, buf } => {
                if buf.capacity() - buf.len() < READ_BUFFER / 4 {
                    buf.reserve(READ_BUFFER); // grows with what comes, not with what a length promises
                }
                match io.read_buf(buf).await? {
                    0 => Err(eof()),
                    _ => Ok(()),
                }
            }
            Source::WebSocket { messages, next, received } => loop {
                received.store(false, Ordering::Relaxed);
                let polled = std::future::poll_fn(|cx| match std::pin::Pin::new(&mut *messages).poll_next(cx) {
                    Poll::Pending if received.load(Ordering::Relaxed) => Poll::Ready(None),
                    polled => polled.map(Some),
                });
                let Some(message) = polled.await else {
                    return Ok(()); // a part of a message restarts the heartbeat timeout
                };
                match message {
                    Some(Ok(tungstenite::Message::Binary(b))) => {
                        *next = Some(b);
                        return Ok(());
                    }
                    Some(Ok(tungstenite::Message::Text(_))) => {
                        return Err(Error::protocol("expected a binary message, got text"))
                    }
                    Some(Ok(tungstenite::Message::Close(_))) | None => return Err(eof()),
                    Some(Ok(_)) => {} // a ping or pong of WebSocket
                    Some(Err(e)) => return Err(of_web_socket(e)),
                }
            },
        }
    }

    async fn frame(&mut self) -> Result<Frame, Error> {
        loop {
            if let Some(frame) = self.next()? {
                return Ok(frame);
            }
            self.fill().await?;
        }
    }
}

impl Writer {
    /// Takes what is staged, when everything before is sent; what is left in `staged` is empty memory.
    pub(crate) fn take(&mut self, staged: &mut Vec<u8>) {
        debug_assert!(self.is_idle(), "BUG: bytes are overtaken");
        self.sent = 0;
        self.buf.clear();
        let buf = &mut self.buf;
        #[cfg(feature = "zstd")]
        let buf = self.zstd.as_mut().map_or(buf, zstd::Compressor::rewind);
        if buf.capacity() > 2 * crate::state::MAX_STAGED {
            *buf = Vec::new();
        }
        std::mem::swap(buf, staged);
    }

    /// Everything that was taken is sent.
    pub(crate) fn is_idle(&self) -> bool {
        self.sent == self.buf.len()
    }

    /// Sends what was taken.
    pub(crate) async fn send(&mut self) -> Result<(), Error> {
        self.send_buffer().await?;
        #[cfg(feature = "zstd")]
        while let Some(zstd) = &mut self.zstd {
            self.sent = 0;
            self.buf.clear();
            zstd.next_batch(&mut self.buf)?;
            if self.buf.is_empty() {
                break;
            }
            self.send_buffer().await?;
        }
        Ok(())
    }

    async fn send_buffer(&mut self) -> Result<(), Error> {
        match &mut self.sink {
            Destination::Stream(io) => {
                while self.sent < self.buf.len() {
                    self.sent += match io.write(&self.buf[self.sent..]).await? {
                        0 => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
                        n => n,
                    };
                }
                io.flush().await?;
            }
            Destination::WebSocket(sink) => {
                while let Some(len) = self.buf[self.sent..].first_chunk::<4>() {
                    let at = self.sent + 4;
                    let end = at + u32::from_be_bytes(*len) as usize;
                    // Being ready is waited for first: given up behind it, the frame would be sent twice.
                    std::future::poll_fn(|cx| std::pin::Pin::new(&mut *sink).poll_ready(cx))
                        .await
                        .map_err(of_web_socket)?;
                    let message = tungstenite::Message::Binary(Bytes::copy_from_slice(&self.buf[at..end]));
                    sink.start_send_unpin(message).map_err(of_web_socket)?;
                    self.sent = end;
                }
                sink.flush().await.map_err(of_web_socket)?;
            }
        }
        Ok(())
    }

    async fn send_all(&mut self, staged: &mut Vec<u8>) -> Result<(), Error> {
        self.take(staged);
        self.send().await
    }

    /// Ends the connection in the way of its transport.
    pub(crate) async fn shutdown(&mut self) {
        // Best effort: it is over in any case.
        match &mut self.sink {
            Destination::Stream(io) => drop(io.shutdown().await),
            Destination::WebSocket(sink) => drop(sink.close().await),
        }
    }
}

/// Connects and logs in. Tries each node once, beginning at `next`, which counts the nodes tried.
pub(crate) async fn open(o: &ConnectOptions, next: &AtomicUsize) -> Result<Connection, Error> {
    if o.compression == Compression::Zstd && !cfg!(feature = "zstd") {
        return Err(Error::Invalid(ZSTD_MISSING.into()));
    }
    let nodes = 1 + o.fallbacks.len();
    let share = o.timeout / nodes as u32;
    let mut left = nodes;
    loop {
        let (host, port) = match next.fetch_add(1, Ordering::Relaxed) % nodes {
            0 => (&o.host, o.port),
            i => (&o.fallbacks[i - 1].0, o.fallbacks[i - 1].1),
        };
        let result = tokio::time::timeout(share, connect(o, host, port)).await.unwrap_or_else(|_| {
            Err(io::Error::new(io::ErrorKind::TimedOut, format!("no connection within {share:?}")).into())
        });
        left -= 1;
        // Every node would refuse the same login or vhost.
        if left == 0 || matches!(result, Ok(_) | Err(Error::Invalid(_) | Error::Server { code: 403 | 530, .. })) {
            return result;
        }
    }
}

async fn connect(o: &ConnectOptions, host: &str, port: u16) -> Result<Connection, Error> {
    let tcp = TcpStream::connect((host, port)).await?;
    tcp.set_nodelay(true)?;
    let mut io: Io = Box::new(tcp);
    if o.transport.is_tls() {
        let name =
            ServerName::try_from(host.to_owned()).map_err(|_| Error::Invalid("invalid TLS server name".into()))?;
        io = Box::new(TlsConnector::from(tls(o).await?).connect(name, io).await?);
    }
    let (source, sink) = if o.transport.is_web_socket() {
        let scheme = if o.transport.is_tls() { "wss" } else { "ws" };
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        // The limit of a frame is checked with each; it is not known before welcome.
        let config = WebSocketConfig::default().max_message_size(Some(MAX_DELIVERY)).max_frame_size(Some(MAX_DELIVERY));
        let url = format!("{scheme}://{host}:{port}{}", o.path);
        let received = Arc::default();
        let io = progress::Progress { io, received: Arc::clone(&received) };
        let (ws, _) =
            tokio_tungstenite::client_async_with_config(url, io, Some(config)).await.map_err(of_web_socket)?;
        let (sink, messages) = futures_util::StreamExt::split(ws);
        (Source::WebSocket { messages, next: None, received }, Destination::WebSocket(sink))
    } else {
        let (read, mut write) = tokio::io::split(io);
        write.write_all(wire::PREFACE).await?;
        (Source::Stream { io: read, buf: BytesMut::with_capacity(READ_BUFFER) }, Destination::Stream(write))
    };
    let mut c = Connection {
        reader: Reader {
            source,
            limit: wire::MAX_BEFORE_WELCOME,
            #[cfg(feature = "zstd")]
            zstd: None,
        },
        writer: Writer {
            sink,
            buf: Vec::new(),
            sent: 0,
            #[cfg(feature = "zstd")]
            zstd: None,
        },
        id: String::new(),
        server: String::new(),
        max_frame: 0,
        has_streams: false,
        heartbeat: Duration::ZERO,
        warning: None,
    };
    c.log_in(o).await?;
    Ok(c)
}

impl Connection {
    /// Sends requests before anything else is, and gives each frame that comes to `each`, until that counted an
    /// answer to all of them.
    pub(crate) async fn ask(
        &mut self,
        mut requests: Vec<u8>,
        count: usize,
        mut each: impl FnMut(Frame) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        self.writer.send_all(&mut requests).await?;
        let mut answers = 0;
        while answers < count {
            let frame = self.reader.frame().await?;
            if frame.op == op::PING {
                let mut pong = Vec::new();
                Encoder::new(&mut pong, op::PONG).end(&[]);
                self.writer.send_all(&mut pong).await?;
            } else if each(frame)? {
                answers += 1;
            }
        }
        Ok(())
    }
}

/// rustls deprecates ring because it has no post-quantum key exchange. The crate re-exports rustls,
/// so a change of provider would break applications that build their configuration with ring.
#[allow(deprecated)]
fn crypto_provider() -> Arc<crypto::CryptoProvider> {
    Arc::new(crypto::ring::default_provider())
}

async fn tls(o: &ConnectOptions) -> Result<Arc<ClientConfig>, Error> {
    if let Some(config) = &o.tls {
        return Ok(config.clone());
    }
    let file = o.ca_file.clone();
    let verifier = tokio::task::spawn_blocking(|| Verifier::new(file)).await.map_err(io::Error::other)??;
    let config = ClientConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous() // what is added to the usual verification is in Verifier
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((cert, key)) = o.client_cert.clone() else {
        return Ok(Arc::new(config.with_no_client_auth()));
    };
    let (chain, key) = tokio::task::spawn_blocking(move || identity(&cert, &key)).await.map_err(io::Error::other)??;
    match config.with_client_auth_cert(chain, key) {
        Ok(config) => Ok(Arc::new(config)),
        Err(e) => Err(Error::Invalid(format!("cannot use the client certificate: {e}; check that it matches the key"))),
    }
}

/// Omits the parser's error for the key, because it can quote a line of the file.
fn identity(cert: &Path, key: &Path) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Error> {
    let unreadable = |what: &str, path: &Path| {
        Error::Invalid(format!("cannot load the client {what}: {} must be a readable PEM file", path.display()))
    };
    let chain = CertificateDer::pem_file_iter(cert).and_then(Iterator::collect);
    let chain = chain.map_err(|_| unreadable("certificate", cert))?;
    Ok((chain, PrivateKeyDer::from_pem_file(key).map_err(|_| unreadable("key", key))?))
}

/// Verifies the broker's certificate in the usual way, and besides accepts one that is itself in the file of those
/// that are trusted, for the names that are in it: a broker's that signed itself is an authority's too, which the
/// usual way does not take for a server's.
#[derive(Debug)]
struct Verifier {
    usual: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl Verifier {
    fn new(file: Option<PathBuf>) -> Result<Verifier, Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let mut trusted = Vec::new();
        if let Some(file) = file {
            let bad = |e: &dyn Display| Error::Invalid(format!("certificates in {}: {e}", file.display()));
            for certificate in CertificateDer::pem_file_iter(&file).map_err(|e| bad(&e))? {
                let certificate = certificate.map_err(|e| bad(&e))?;
                roots.add(certificate.clone()).map_err(|e| bad(&e))?;
                trusted.push(certificate);
            }
            if trusted.is_empty() {
                return Err(bad(&"none were found"));
            }
        }
        let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), crypto_provider())
            .build()
            .map_err(|e| Error::Invalid(format!("no CA certificates are available to verify the broker: {e}")))?;
        Ok(Verifier { usual, trusted })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.trusted.contains(certificate) {
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
            return Ok(ServerCertVerified::assertion());
        }
        self.usual.verify_server_cert(certificate, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.usual.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.usual.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TESTDATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/");

    fn certificate(name: &str) -> CertificateDer<'static> {
        CertificateDer::from_pem_file(format!("{TESTDATA}{name}")).unwrap()
    }

    #[test]
    fn a_trusted_certificate_is_accepted_for_its_names_alone() {
        let verifier = Verifier::new(Some(format!("{TESTDATA}localhost.pem").into())).unwrap();
        for (file, name, accepted) in [
            ("localhost.pem", "localhost", true),
            ("localhost.pem", "127.0.0.1", true),
            ("localhost.pem", "example.com", false),
            ("other.pem", "localhost", false), // for the same names, signed by itself too
        ] {
            let name = ServerName::try_from(name).unwrap();
            let got = verifier.verify_server_cert(&certificate(file), &[], &name, &[], UnixTime::now());
            assert_eq!(got.is_ok(), accepted, "{file} for {name:?}: {got:?}");
        }
    }

    #[cfg(not(feature = "zstd"))]
    #[tokio::test]
    async fn zstd_without_the_feature_is_invalid() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("fire://{}?compression=zstd", listener.local_addr().unwrap());
        let result = crate::Client::connect(&url).await;
        assert!(matches!(&result, Err(Error::Invalid(text)) if text.contains("Cargo feature \"zstd\"")), "{result:?}");
    }

    #[test]
    fn a_file_of_certificates_has_to_be_one() {
        for file in ["missing.pem", "../Cargo.toml"] {
            match Verifier::new(Some(format!("{TESTDATA}{file}").into())) {
                Err(Error::Invalid(text)) => assert!(text.contains(file), "{text}"),
                other => panic!("{file}: {other:?}"),
            }
        }
    }
}
