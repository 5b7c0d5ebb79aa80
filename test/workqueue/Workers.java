import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.Message;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.locks.LockSupport;
import org.apache.qpid.jms.JmsConnectionFactory;

/** The Qpid JMS workers of clients_linux_test.go. */
public class Workers {
    public static void main(String[] args) {
        URI broker = URI.create(System.getenv("AMQP_URL"));
        // With a prefetch of 1, a worker that waits at the gate would buffer the message of another key.
        String url = "failover:(amqp://" + broker.getHost() + ":" + broker.getPort() + ")"
            + "?failover.maxReconnectDelay=200&jms.prefetchPolicy.all=0";
        JmsConnectionFactory factory = new JmsConnectionFactory("guest", "guest", url);
        try (JMSContext context = factory.createContext()) {
            for (int i = 0; i < 4 * 30; i++) {
                String key = "key" + i / 30;
                context.createProducer().setProperty("JMSXGroupID", key).send(context.createQueue("/queues/jms"), key + " " + i % 30);
            }
        }
        for (int i = 0; i < 6; i++) {
            new Thread(() -> work(factory.createContext(JMSContext.CLIENT_ACKNOWLEDGE))).start();
        }
    }

    static void work(JMSContext context) {
        JMSConsumer consumer = context.createConsumer(context.createQueue("/queues/jms"));
        while (true) {
            try {
                Message message = consumer.receive();
                String job = message.getBody(String.class);
                while (job.endsWith(" 15") && !Files.exists(Path.of(System.getenv("GATE")))) {
                    LockSupport.parkNanos(20_000_000);
                }
                // One key is slower, so that it still has work when the others wait at the gate.
                long extra = job.startsWith("key0") ? 30_000_000 : 0;
                LockSupport.parkNanos(extra + ThreadLocalRandom.current().nextLong(10_000_000));
                System.out.println(job);
                message.acknowledge();
            } catch (JMSException | JMSRuntimeException e) {
                System.err.println(e); // the broker redelivers the message
            }
        }
    }
}
