import jakarta.jms.*;
import java.net.URI;
import org.apache.qpid.jms.JmsConnectionFactory;

/** Scenarios for Qpid JMS. AMQP_URL names a broker with the empty quorum queue "jobs". */
public class Scenarios {
    static final long TIMEOUT = 20_000;

    public static void main(String[] args) throws JMSException {
        URI broker = URI.create(System.getenv("AMQP_URL"));
        String url = "amqp://" + broker.getHost() + ":" + broker.getPort() + "?jms.redeliveryPolicy.maxRedeliveries=2";
        try (JMSContext context = new JmsConnectionFactory("guest", "guest", url).createContext()) {
            prefetchedMessagesAreNotRedeliveries(context);
            temporaryTopicReachesEveryConsumer(context);
        }
    }

    static void expect(Object got, Object want) {
        if (!want.equals(got)) throw new AssertionError("got " + got + ", want " + want);
    }

    // Spring's JmsTemplate also receives each message with a new consumer, which prefetches the rest.
    static void prefetchedMessagesAreNotRedeliveries(JMSContext context) throws JMSException {
        Queue jobs = context.createQueue("/queues/jobs");
        for (int i = 0; i < 8; i++) context.createProducer().send(jobs, "job");
        for (int i = 0; i < 8; i++) {
            try (JMSConsumer consumer = context.createConsumer(jobs)) {
                Message message = consumer.receive(TIMEOUT);
                expect(message == null ? "no message" : message.getIntProperty("JMSXDeliveryCount"), 1);
            }
        }
    }

    static void temporaryTopicReachesEveryConsumer(JMSContext context) throws JMSException {
        TemporaryTopic topic = context.createTemporaryTopic();
        try (JMSConsumer first = context.createConsumer(topic); JMSConsumer second = context.createConsumer(topic)) {
            context.createProducer().send(topic, "news");
            expect(first.receiveBody(String.class, TIMEOUT), "news");
            expect(second.receiveBody(String.class, TIMEOUT), "news");
        }
        topic.delete();
    }
}
