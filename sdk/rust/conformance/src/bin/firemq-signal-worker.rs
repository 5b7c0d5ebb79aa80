//! The worker of docs/sdk-rust.md, for the test that sends it signals. Its handler blocks the only
//! thread, which the runtime also needs to notice a signal.

use std::pin::pin;

use firemq_client::{Client, SubscribeOptions};
use tokio::signal::unix::{signal, SignalKind};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(&std::env::var("FIREMQ_URL")?).await?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut stop = pin!(async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    });
    let mut jobs = client.subscribe("jobs", SubscribeOptions::default()).await?;
    while let Some(job) = jobs.next_until(&mut stop).await {
        println!("working");
        std::io::stdin().read_line(&mut String::new())?;
        job.ack()?;
    }
    Ok(client.close().await?)
}
