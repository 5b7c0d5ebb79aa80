//! The options that the query of a URL sets.

use super::{decode, invalid, ConnectOptions};
use crate::error::Error;

/// The login mechanism. In a URL, this is the parameter `auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Auth {
    /// `plain`: sends the password or access token.
    #[default]
    Plain,
    /// `scram` or `scram-sha-256`: never sends the password, and verifies the broker.
    ScramSha256,
    /// `scram-sha-512`: the same with SHA-512.
    ScramSha512,
}

/// The compression of a connection. In a URL, this is the parameter `compression`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// `none`
    #[default]
    None,
    /// `zstd`: requires the Cargo feature `zstd`. If the broker declines, the client reports an
    /// [`Event::Error`](crate::Event::Error) with code 540 and continues uncompressed.
    Zstd,
}

impl ConnectOptions {
    /// Errors quote no unknown text, because it can be the rest of a password with a `?`.
    pub(super) fn apply_query(&mut self, query: &str) -> Result<(), Error> {
        let mut seen = Vec::new();
        for parameter in query.split('&') {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            if seen.contains(&name) {
                return invalid(format!("the URL repeats the parameter {name}"));
            }
            seen.push(name);
            match (name, decode(&value.replace('+', " "), "query")?.as_str()) {
                ("auth", "plain") => self.auth = Auth::Plain,
                ("auth", "scram" | "scram-sha-256") => self.auth = Auth::ScramSha256,
                ("auth", "scram-sha-512") => self.auth = Auth::ScramSha512,
                ("auth", _) => return invalid("auth in the URL must be plain, scram, scram-sha-256 or scram-sha-512"),
                ("compression", "none") => self.compression = Compression::None,
                ("compression", "zstd") => self.compression = Compression::Zstd,
                ("compression", _) => return invalid("compression in the URL must be none or zstd"),
                ("vhost", _) if !self.transport.is_web_socket() => {
                    return invalid("the vhost of a fire:// or fires:// URL is its path, not a parameter")
                }
                ("vhost", vhost) if parameter.contains('=') => self.vhost = vhost.into(),
                _ => return invalid("unknown URL parameter; use auth=, compression= or, for WebSocket, vhost="),
            }
        }
        Ok(())
    }
}
