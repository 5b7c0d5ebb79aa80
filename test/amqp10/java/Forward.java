import jakarta.jms.*;
import java.net.URI;
import java.util.HashSet;
import org.apache.qpid.jms.JmsConnectionFactory;

/** A forwarder for test/cluster/forwarders_test.go that uses the failover of Qpid JMS. */
public class Forward {
    static final int INDIVIDUAL_ACKNOWLEDGE = 101;

    public static void main(String[] args) throws JMSException {
        URI broker = URI.create(System.getenv("AMQP_URL"));
        String[] login = broker.getUserInfo().split(":");
        String url = "failover:(amqp://" + broker.getHost() + ":" + broker.getPort() + ")?failover.maxReconnectDelay=200";
        JMSContext context = new JmsConnectionFactory(login[0], login[1], url).createContext(INDIVIDUAL_ACKNOWLEDGE);
        JMSConsumer consumer = context.createConsumer(context.createQueue("/queues/" + args[0]));
        JMSProducer producer = context.createProducer();
        var held = new HashSet<String>(); // a planned handover does not set JMSRedelivered
        while (true) {
            Message message = consumer.receive();
            byte[] body = message.getBody(byte[].class);
            if (message.propertyExists("hold") && held.add(new String(body))) continue;
            producer.send(context.createQueue("/queues/forwarded"), body);
            message.acknowledge();
        }
    }
}
