//! The load of bench.c with the Rust SDK, on the runtime that its documentation uses.

use std::time::Instant;

use sdk::{Client, PublishOptions, QueueOptions, SubscribeOptions};

const WINDOW: u32 = 1000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let count: u32 = std::env::args().nth(1).ok_or("usage: baseline MESSAGES")?.parse()?;
    let client = Client::connect(&std::env::var("FIREMQ_URL")?).await?;
    let publisher = client.publisher(WINDOW);
    let body = [0; 256];
    let mut options = PublishOptions::default();
    options.properties.content_type = Some("text/plain".into());
    options.headers.insert("attempt".into(), 1.into());
    let rate = |count: u32, start: Instant| f64::from(count) / start.elapsed().as_secs_f64();
    loop {
        let queue = client.declare_queue("", QueueOptions { exclusive: true, ..Default::default() }).await?.name;
        let start = Instant::now();
        for _ in 0..count {
            publisher.publish_with("", &queue, body, &options).await?;
        }
        publisher.flush().await?;
        let publish = rate(count, start);

        let start = Instant::now();
        let mut messages =
            client.subscribe(&queue, SubscribeOptions { prefetch: WINDOW, ..Default::default() }).await?;
        for _ in 0..count {
            let message = messages.next().await.ok_or("the subscription ended")?;
            assert_eq!(message.body.len(), body.len());
            message.ack()?;
        }
        messages.unsubscribe().await?;
        let consume = rate(count, start);

        let start = Instant::now();
        for _ in 0..count / 50 {
            client.publish_with("", &queue, body, options.clone()).await?;
        }
        println!("{publish} {consume} {}", rate(count / 50, start));
        client.delete_queue(&queue, Default::default()).await?;
    }
}
