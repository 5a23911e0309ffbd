package shop;

import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.messaging.handler.annotation.SendTo;
import org.springframework.util.backoff.FixedBackOff;

/** Ships the orders of {@code --topic=TOPIC} to TOPIC-out. An unpaid order is tried twice, and then goes to TOPIC-dlt. */
@SpringBootApplication(proxyBeanMethods = false)
class Orders {
    public static void main(String[] args) {
        SpringApplication.run(Orders.class, args);
    }

    @KafkaListener(topics = "${topic}", groupId = "${topic}", concurrency = "3")
    @SendTo("${topic}-out")
    String ship(String order) {
        if (order.startsWith("unpaid")) {
            throw new IllegalStateException("cannot ship " + order);
        }
        return "shipped " + order;
    }

    @Bean
    static DefaultErrorHandler errorHandler(KafkaTemplate<?, ?> template) {
        return new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template), new FixedBackOff(0, 1));
    }

    @Bean
    static KafkaAdmin.NewTopics topics(@Value("${topic}") String topic) {
        return new KafkaAdmin.NewTopics(declare(topic), declare(topic + "-out"), declare(topic + "-dlt"));
    }

    private static NewTopic declare(String name) {
        return TopicBuilder.name(name).partitions(3).replicas(3).config("retention.ms", "86400000").build();
    }
}
