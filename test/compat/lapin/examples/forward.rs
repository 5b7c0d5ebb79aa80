//! A forwarder for test/cluster/forwarders_test.go. It reconnects when lapin reports an error.

use std::{env, error::Error, time::Duration};

use futures_lite::StreamExt;
use lapin::Connection;

async fn run(url: &str, queue: &str) -> Result<(), Box<dyn Error>> {
    let attempt = Connection::connect(url, Default::default());
    let connection = tokio::time::timeout(Duration::from_secs(5), attempt).await??;
    let channel = connection.create_channel().await?;
    let mut consumer = channel.basic_consume(queue.into(), "".into(), Default::default(), Default::default()).await?;
    while let Some(delivery) = consumer.next().await {
        let delivery = delivery?;
        let headers = delivery.properties.headers().as_ref();
        if headers.is_some_and(|h| h.contains_key("hold")) && !delivery.redelivered {
            continue;
        }
        channel.basic_publish("".into(), "forwarded".into(), Default::default(), &delivery.data, Default::default()).await?;
        delivery.ack(Default::default()).await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() {
    let url = env::var("AMQP_URL").expect("AMQP_URL names the broker");
    let queue = env::args().nth(1).expect("the argument names the queue");
    loop {
        eprintln!("{:?}", run(&url, &queue).await);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
