import com.rabbitmq.client.*;

/** A forwarder for test/cluster/forwarders_test.go that uses the Java client's automatic recovery. */
public class Forward {
    public static void main(String[] args) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri(System.getenv("AMQP_URL"));
        factory.setVirtualHost("/");
        factory.setNetworkRecoveryInterval(100);
        Channel channel = factory.newConnection().createChannel();
        channel.basicConsume(args[0], false, (tag, message) -> {
            var headers = message.getProperties().getHeaders();
            if (headers != null && headers.containsKey("hold") && !message.getEnvelope().isRedeliver()) return;
            channel.basicPublish("", "forwarded", null, message.getBody());
            channel.basicAck(message.getEnvelope().getDeliveryTag(), false);
        }, tag -> {});
        Thread.currentThread().join();
    }
}
