//! Queues, exchanges and bindings.

use sdk::{DeleteOptions, ExchangeOptions, QueueOptions};

use crate::call::{firemq_call, output, run, start, unit};
use crate::client::{firemq_client, share};
use crate::handle::Out;
use crate::text::{firemq_str, or_zeroed};
use crate::value::firemq_table;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_queue_options {
    /// Arguments with RabbitMQ's names, such as x-message-ttl.
    pub args: firemq_table,
    /// Does not survive a broker restart.
    pub transient: bool,
    /// Private to this connection and deleted with it.
    pub exclusive: bool,
    /// Deleted with its last subscription.
    pub auto_delete: bool,
    /// Only checks that the queue exists.
    pub passive: bool,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_exchange_options {
    pub args: firemq_table,
    /// Declared as non-durable. The broker keeps it by default.
    pub transient: bool,
    /// Deleted with its last binding.
    pub auto_delete: bool,
    /// Receives messages only from other exchanges.
    pub internal: bool,
    /// Only checks that the exchange exists.
    pub passive: bool,
}

#[repr(C)]
pub struct firemq_queue {
    /// Owned. Release it with firemq_str_free.
    pub name: firemq_str,
    /// The number of ready messages.
    pub messages: u64,
    pub consumers: u64,
}

/// Creates a queue, or checks that the existing one is equivalent. The broker generates a name if
/// `name` is empty. `queue` can be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_declare_queue(
    client: *const firemq_client,
    name: firemq_str,
    options: *const firemq_queue_options,
    queue: *mut firemq_queue,
) -> *mut firemq_call {
    start(|| {
        let (client, name, out) = (share(client)?, name.string("name")?, Out::optional(queue));
        let firemq_queue_options { args, transient, exclusive, auto_delete, passive } = or_zeroed(options);
        let options = QueueOptions { durable: !transient, exclusive, auto_delete, passive, args: args.map()? };
        run(async move {
            let sdk::Queue { name, messages, consumers, .. } = client.declare_queue(&name, options).await?;
            output(out, move || firemq_queue { name: firemq_str::owned(name), messages, consumers })
        })
    })
}

/// Deletes a queue and counts its messages. A missing queue is not an error. `messages` can be
/// NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_delete_queue(
    client: *const firemq_client,
    name: firemq_str,
    if_unused: bool,
    if_empty: bool,
    messages: *mut u64,
) -> *mut firemq_call {
    start(|| {
        let (client, name, out) = (share(client)?, name.string("name")?, Out::optional(messages));
        run(async move {
            let count = client.delete_queue(&name, DeleteOptions { if_unused, if_empty }).await?;
            output(out, move || count)
        })
    })
}

/// Removes and counts the ready messages of a queue. `messages` can be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_purge_queue(
    client: *const firemq_client,
    name: firemq_str,
    messages: *mut u64,
) -> *mut firemq_call {
    start(|| {
        let (client, name, out) = (share(client)?, name.string("name")?, Out::optional(messages));
        run(async move {
            let count = client.purge_queue(&name).await?;
            output(out, move || count)
        })
    })
}

/// Creates an exchange of a kind such as direct, fanout, topic or headers, or checks that the
/// existing one is equivalent.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_declare_exchange(
    client: *const firemq_client,
    name: firemq_str,
    kind: firemq_str,
    options: *const firemq_exchange_options,
) -> *mut firemq_call {
    start(|| {
        let (client, name, kind) = (share(client)?, name.string("name")?, kind.string("kind")?);
        let firemq_exchange_options { args, transient, auto_delete, internal, passive } = or_zeroed(options);
        let options = ExchangeOptions { durable: !transient, auto_delete, internal, passive, args: args.map()? };
        run(async move { unit(client.declare_exchange(&name, &kind, options).await) })
    })
}

/// Deletes an exchange. A missing exchange is not an error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_delete_exchange(
    client: *const firemq_client,
    name: firemq_str,
    if_unused: bool,
) -> *mut firemq_call {
    start(|| {
        let (client, name) = (share(client)?, name.string("name")?);
        run(async move { unit(client.delete_exchange(&name, if_unused).await) })
    })
}

/// Routes the messages of `exchange` that match `key` to `queue`. `args` can be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_bind_queue(
    client: *const firemq_client,
    queue: firemq_str,
    exchange: firemq_str,
    key: firemq_str,
    args: *const firemq_table,
) -> *mut firemq_call {
    binding(Change::BindQueue, client, queue, exchange, key, args)
}

/// Removes a binding. A missing binding is not an error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_unbind_queue(
    client: *const firemq_client,
    queue: firemq_str,
    exchange: firemq_str,
    key: firemq_str,
    args: *const firemq_table,
) -> *mut firemq_call {
    binding(Change::UnbindQueue, client, queue, exchange, key, args)
}

/// Routes the messages of `source` that match `key` to the exchange `destination`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_bind_exchange(
    client: *const firemq_client,
    destination: firemq_str,
    source: firemq_str,
    key: firemq_str,
    args: *const firemq_table,
) -> *mut firemq_call {
    binding(Change::BindExchange, client, destination, source, key, args)
}

/// Removes a binding between exchanges. A missing binding is not an error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_unbind_exchange(
    client: *const firemq_client,
    destination: firemq_str,
    source: firemq_str,
    key: firemq_str,
    args: *const firemq_table,
) -> *mut firemq_call {
    binding(Change::UnbindExchange, client, destination, source, key, args)
}

enum Change {
    BindQueue,
    UnbindQueue,
    BindExchange,
    UnbindExchange,
}

unsafe fn binding(
    change: Change,
    client: *const firemq_client,
    destination: firemq_str,
    source: firemq_str,
    key: firemq_str,
    args: *const firemq_table,
) -> *mut firemq_call {
    start(|| {
        let (client, args) = (share(client)?, or_zeroed(args).map()?);
        let (to, from, key) = (destination.string("destination")?, source.string("source")?, key.string("key")?);
        run(async move {
            unit(match change {
                Change::BindQueue => client.bind_queue_with(&to, &from, &key, args).await,
                Change::UnbindQueue => client.unbind_queue_with(&to, &from, &key, args).await,
                Change::BindExchange => client.bind_exchange_with(&to, &from, &key, args).await,
                Change::UnbindExchange => client.unbind_exchange_with(&to, &from, &key, args).await,
            })
        })
    })
}
