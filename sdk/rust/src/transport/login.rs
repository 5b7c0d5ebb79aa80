//! The exchange from `hello` to `welcome`.

use std::time::Duration;

use super::scram::Scram;
use super::Connection;
use crate::error::Error;
use crate::options::{Compression, ConnectOptions};
use crate::value::{Map, Value};
use crate::wire::{self, op, Encoder, Header, LoginHeader};

const ZSTD_DECLINED: &str =
    "NOT_IMPLEMENTED - the broker declined zstd, so the connection is uncompressed; upgrade the broker, or see its log";

fn hello(o: &ConnectOptions, scram: Option<&Scram>) -> Result<Vec<u8>, Error> {
    let text = |pairs: &[(&str, &str)]| -> Result<Vec<u8>, Error> {
        let map: Map = pairs.iter().map(|(k, v)| ((*k).to_owned(), Value::from(*v))).collect();
        wire::encode_map(&map)
    };
    let auth = match scram {
        Some(scram) => text(&[("mech", scram.mechanism), ("data", &scram.first())])?,
        None => text(&[("mech", "plain"), ("user", &o.user), ("pass", &o.password)])?,
    };
    let mut caps = wire::CAPABILITIES.to_vec();
    caps.extend(scram.map(|_| "scram"));
    caps.extend((o.compression == Compression::Zstd).then_some("zstd"));
    let mut hello = Vec::new();
    Encoder::new(&mut hello, op::HELLO)
        .uint("ver", wire::VERSION)
        .str("vhost", &o.vhost)
        .raw("auth", &auth)
        .uint("heartbeat", o.heartbeat.as_secs())
        .raw("client", &text(&[("name", &o.name), ("version", crate::VERSION), ("lang", "rust")])?)
        .raw("caps", &wire::encode_texts(&caps))
        .uint("max_delivery", wire::MAX_DELIVERY as u64)
        .end(&[]);
    if hello.len() > 4 + wire::MAX_BEFORE_WELCOME {
        return Err(Error::Invalid("user, password, vhost and name are too long".into()));
    }
    Ok(hello)
}

impl Connection {
    pub(super) async fn log_in(&mut self, o: &ConnectOptions) -> Result<(), Error> {
        let mut scram = Scram::new(o.auth, &o.user)?;
        self.writer.send_all(&mut hello(o, scram.as_ref())?).await?;
        loop {
            let frame = self.reader.frame().await?;
            let h = Header::decode(&frame.header)?;
            let login = LoginHeader::decode(&frame.header)?;
            match (frame.op, &mut scram) {
                (op::AUTH, Some(scram)) => {
                    let proof = scram.prove(&o.password, &login.scram).await?;
                    let mut response = Vec::new();
                    Encoder::new(&mut response, op::AUTH).str("data", &proof).end(&[]);
                    self.writer.send_all(&mut response).await?;
                }
                (op::WELCOME, scram) => {
                    if let Some(scram) = scram {
                        scram.verify(&login.scram)?;
                    }
                    return self.welcomed(o, h, &login);
                }
                (op::ERROR, _) => return Err(Error::Server { code: h.code, message: h.msg, fatal: true }),
                (op::PING | op::PONG, _) => {}
                (other, _) => return Err(Error::protocol(format!("the broker sent op {other:#04x} before welcome"))),
            }
        }
    }

    fn welcomed(&mut self, o: &ConnectOptions, h: Header, login: &LoginHeader) -> Result<(), Error> {
        if h.ver != wire::VERSION {
            let text = format!("the broker speaks version {} of the protocol, this client {}", h.ver, wire::VERSION);
            return Err(Error::protocol(text));
        }
        let of = |key| h.server.get(key).and_then(Value::as_str).unwrap_or_default();
        self.server = format!("{} {}", of("name"), of("version"));
        self.id = h.conn_id;
        self.has_streams = login.has("streams");
        self.max_frame = u32::try_from(h.max_frame).unwrap_or(u32::MAX) as usize;
        self.reader.limit = self.max_frame.max(wire::MAX_DELIVERY);
        self.heartbeat = Duration::from_secs(h.heartbeat.min(u32::MAX.into()));
        match o.compression {
            Compression::None => {}
            #[cfg(feature = "zstd")]
            Compression::Zstd if login.has("zstd") => {
                self.reader.zstd = Some(super::zstd::Decompressor::new()?);
                self.writer.zstd = Some(super::zstd::Compressor::new()?);
            }
            Compression::Zstd => {
                self.warning = Some(Error::Server { code: 540, message: ZSTD_DECLINED.into(), fatal: false });
            }
        }
        Ok(())
    }
}
