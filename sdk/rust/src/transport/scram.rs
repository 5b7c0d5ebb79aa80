//! The client's side of SCRAM (RFC 5802), without SASLprep and channel binding.

use std::io;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use data_encoding::BASE64;
use ring::{digest, hmac, pbkdf2, rand};

use crate::error::Error;
use crate::options::Auth;

/// Fewer iterations would help a false broker to guess the password. More would waste CPU.
const ITERATIONS: RangeInclusive<u32> = 4096..=100_000;

/// One login.
pub(super) struct Scram {
    pub(super) mechanism: &'static str,
    hmac: hmac::Algorithm,
    pbkdf2: pbkdf2::Algorithm,
    /// With the RFC's escapes.
    user: String,
    nonce: String,
    /// The server key and the text that the broker must sign. Set by the challenge.
    expected: Option<(hmac::Key, String)>,
}

/// Has the code of a refused login, so that a reconnecting client reports it.
fn unverified(cause: &str) -> Error {
    let message = format!("ACCESS_REFUSED - the broker failed SCRAM verification: {cause}");
    Error::Server { code: 403, message, fatal: true }
}

impl Scram {
    /// Returns `None` for a plain login.
    pub(super) fn new(auth: Auth, user: &str) -> Result<Option<Scram>, Error> {
        let (mechanism, hmac, pbkdf2) = match auth {
            Auth::Plain => return Ok(None),
            Auth::ScramSha256 => ("scram-sha-256", hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Auth::ScramSha512 => ("scram-sha-512", hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        };
        let random = rand::generate::<[u8; 24]>(&rand::SystemRandom::new())
            .map_err(|_| io::Error::other("cannot create a SCRAM nonce: the system's random source failed"))?;
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Ok(Some(Scram { mechanism, hmac, pbkdf2, user, nonce: BASE64.encode(&random.expose()), expected: None }))
    }

    pub(super) fn first(&self) -> String {
        format!("n,,n={},r={}", self.user, self.nonce)
    }

    pub(super) async fn prove(&mut self, password: &str, challenge: &str) -> Result<String, Error> {
        if self.expected.is_some() {
            return Err(unverified("it sent a second challenge"));
        }
        let (nonces, salt, iterations) = parse(challenge).ok_or_else(|| unverified("its challenge is malformed"))?;
        if nonces.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(unverified("its nonce does not extend the client's"));
        }
        if !ITERATIONS.contains(&iterations.get()) {
            return Err(unverified(&format!("its iteration count {iterations} is outside {ITERATIONS:?}")));
        }
        let salted = self.derive(password.into(), salt, iterations).await?;
        let client_key = hmac::sign(&salted, b"Client Key");
        let stored_key = digest::digest(self.hmac.digest_algorithm(), client_key.as_ref());
        let signed = format!("n={},r={},{challenge},c=biws,r={nonces}", self.user, self.nonce);
        let signature = hmac::sign(&self.key(stored_key), signed.as_bytes());
        let proof: Vec<u8> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        self.expected = Some((self.key(hmac::sign(&salted, b"Server Key")), signed));
        Ok(format!("c=biws,r={nonces},p={}", BASE64.encode(&proof)))
    }

    /// Checks the signature of the welcome, in constant time.
    pub(super) fn verify(&self, signature: &str) -> Result<(), Error> {
        let (key, signed) = self.expected.as_ref().ok_or_else(|| unverified("it sent no challenge"))?;
        let signature = signature.strip_prefix("v=").and_then(|v| BASE64.decode(v.as_bytes()).ok()).unwrap_or_default();
        hmac::verify(key, signed.as_bytes(), &signature).map_err(|_| unverified("its signature does not match"))
    }

    /// Uses the blocking pool, so that other connections on this thread keep running.
    async fn derive(&self, password: String, salt: Vec<u8>, iterations: NonZeroU32) -> Result<hmac::Key, Error> {
        let algorithm = self.pbkdf2;
        let mut salted = vec![0; self.hmac.digest_algorithm().output_len()];
        let task = tokio::task::spawn_blocking(move || {
            pbkdf2::derive(algorithm, iterations, &salt, password.as_bytes(), &mut salted);
            salted
        });
        Ok(self.key(task.await.map_err(io::Error::other)?))
    }

    fn key(&self, bytes: impl AsRef<[u8]>) -> hmac::Key {
        hmac::Key::new(self.hmac, bytes.as_ref())
    }
}

/// Returns the nonces, the salt and the iteration count.
fn parse(challenge: &str) -> Option<(&str, Vec<u8>, NonZeroU32)> {
    let mut fields = challenge.split(',');
    let mut field = |name: &str| fields.next()?.strip_prefix(name).filter(|value| !value.is_empty());
    Some((field("r=")?, BASE64.decode(field("s=")?.as_bytes()).ok()?, field("i=")?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn vectors() {
        let vectors: Vec<serde_json::Value> = serde_json::from_str(include_str!("../../testdata/scram.json")).unwrap();
        for vector in vectors {
            let text = |key: &str| vector[key].as_str().unwrap();
            let auth = if text("mech") == "scram-sha-256" { Auth::ScramSha256 } else { Auth::ScramSha512 };
            let mut scram = Scram::new(auth, text("user")).unwrap().unwrap();
            scram.nonce = text("nonce").into();
            assert_eq!((scram.mechanism, &*scram.first()), (text("mech"), text("first")));
            assert!(scram.verify(text("signature")).is_err(), "before the challenge");
            for (from, to) in [("SERVERNONCE", ""), ("r=", "m=x,r="), ("s=", "s=!"), ("4096", "100001")] {
                assert!(scram.prove("", &text("challenge").replace(from, to)).await.is_err(), "{from}");
            }
            assert_eq!(scram.prove(text("password"), text("challenge")).await.unwrap(), text("proof"));
            scram.verify(text("signature")).unwrap();
            assert!(scram.verify(&text("signature")[..10]).is_err(), "truncated signature");
            assert!(scram.prove(text("password"), text("challenge")).await.is_err(), "second challenge");
        }
    }
}
