import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ConcurrentMessageListenerContainer;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.transaction.KafkaTransactionManager;

/**
 * Spring Kafka's transactions: a listener container with a KafkaTransactionManager books each transfer in two topics. For every tenth, the
 * first attempt throws between the two writes, and the container rolls back.
 *
 * Arguments: bootstrap, topic (also the group), group protocol. It runs until it is stopped.
 */
public final class Transfers {
    public static void main(String[] arguments) {
        String topic = arguments[1];
        var producers = new DefaultKafkaProducerFactory<>(
            Map.of("bootstrap.servers", arguments[0]), new StringSerializer(), new StringSerializer());
        producers.setTransactionIdPrefix(topic + "-");
        var template = new KafkaTemplate<>(producers);

        Set<String> attempted = ConcurrentHashMap.newKeySet();
        var properties = new ContainerProperties(topic);
        properties.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(producers));
        properties.setMessageListener((MessageListener<String, String>) transfer -> {
            template.send(topic + "-debits", transfer.value()).join();
            if (transfer.value().endsWith("9") && attempted.add(transfer.value())) {
                throw new IllegalStateException("cannot book " + transfer.value());
            }
            template.send(topic + "-credits", transfer.value());
        });

        Map<String, Object> settings = new HashMap<>();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("group.id", topic);
        settings.put("group.protocol", arguments[2]);
        settings.put("auto.offset.reset", "earliest");
        settings.put("isolation.level", "read_committed");
        var consumers = new DefaultKafkaConsumerFactory<>(settings, new StringDeserializer(), new StringDeserializer());
        var container = new ConcurrentMessageListenerContainer<>(consumers, properties);
        container.setConcurrency(3);
        Runtime.getRuntime().addShutdownHook(new Thread(container::stop));
        container.start();
    }
}
