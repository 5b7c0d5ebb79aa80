use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::value::{Map, Value};

/// Where a subscription starts reading a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Offset {
    /// The oldest message that the stream retains.
    First,
    /// The most recently written batch of messages.
    Last,
    /// The next message that is published.
    #[default]
    Next,
    /// The message with this offset, or the nearest end of the stream.
    At(u64),
    /// The first message that the broker received at this time or later.
    Time(SystemTime),
    /// The first message that is at most this old by the broker's clock, rounded up to whole seconds.
    Age(Duration),
}

impl Offset {
    pub(crate) fn value(self) -> Value {
        let int = |n: u128| Value::Int(n.try_into().unwrap_or(i64::MAX));
        match self {
            Offset::First => Value::Str("first".into()),
            Offset::Last => Value::Str("last".into()),
            Offset::Next => Value::Str("next".into()),
            Offset::At(offset) => int(offset.into()),
            Offset::Time(time) => {
                let millis = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
                Value::Map(Map::from([("ts".into(), int(millis))]))
            }
            Offset::Age(age) => Value::Str(format!("{}s", age.as_nanos().div_ceil(1_000_000_000).max(1))),
        }
    }
}

/// The starting point for [`Client::subscribe_stream`](crate::Client::subscribe_stream).
#[derive(Clone, Debug, Default)]
pub struct StreamOptions {
    /// Where to start, unless an offset is stored under `consumer_name`.
    pub offset: Offset,
    /// Starts after the offset that [`Client::commit_offset`](crate::Client::commit_offset) stored under this name,
    /// if there is one. Empty for no name.
    pub consumer_name: String,
}

impl From<Offset> for StreamOptions {
    fn from(offset: Offset) -> Self {
        StreamOptions { offset, consumer_name: String::new() }
    }
}
