import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The client of kafka.interop.test.ts. It reads the names of steps, and prints "done STEP" after
 * each. A producer runs from the first step to the last.
 */
public class KafkaScenario {
  private static final int TIMEOUT_MS = 240_000;
  private static final String EVENTS = "events";
  private static final String SECOND = "second";

  private final Map<String, Object> config;
  private final Admin admin;
  private final KafkaProducer<String, String> producer;
  private final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
  private final AtomicInteger sentCount = new AtomicInteger();
  private final Set<String> acknowledged = ConcurrentHashMap.newKeySet();

  KafkaScenario(String servers) {
    config = Map.of(
        "bootstrap.servers", servers,
        "default.api.timeout.ms", TIMEOUT_MS,
        "delivery.timeout.ms", TIMEOUT_MS,
        "max.block.ms", TIMEOUT_MS,
        "isolation.level", "read_committed",
        "auto.offset.reset", "earliest");
    admin = Admin.create(config);
    producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
  }

  public static void main(String[] arguments) {
    try {
      var scenario = new KafkaScenario(arguments[0]);
      var input = new BufferedReader(new InputStreamReader(System.in));
      for (String step = input.readLine(); step != null; step = input.readLine()) {
        scenario.run(step);
        System.out.println("done " + step);
      }
    } catch (Exception error) {
      error.printStackTrace();
    }
    // The clients' threads would keep the JVM alive.
    System.exit(1);
  }

  private void run(String step) throws Exception {
    switch (step) {
      case "produce" -> startProducing();
      case "configure" -> configureSecondTopic();
      case "two replicas" -> until(() -> isInSync(EVENTS, 2));
      case "three replicas" -> until(() -> isInSync(EVENTS, 3));
      case "delete" -> reassignAndDeleteSecondTopic();
      case "consume" -> consume();
      default -> throw new IllegalArgumentException("unknown step " + step);
    }
  }

  private void startProducing() throws Exception {
    until(() -> admin.describeCluster().nodes().get().size() == 3);
    admin.createTopics(List.of(new NewTopic(EVENTS, 12, (short) 3))).all().get();
    timer.scheduleWithFixedDelay(this::send, 0, 100, TimeUnit.MILLISECONDS);
    until(() -> acknowledged.size() > 20);
  }

  private void send() {
    String value = String.valueOf(sentCount.getAndIncrement());
    producer.send(new ProducerRecord<>(EVENTS, value, value), (metadata, error) -> {
      if (error == null) acknowledged.add(value);
    });
  }

  private void configureSecondTopic() throws Exception {
    admin.createTopics(List.of(new NewTopic(SECOND, 30, (short) 2))).all().get();
    until(() -> isInSync(SECOND, 2));

    var topic = new ConfigResource(ConfigResource.Type.TOPIC, SECOND);
    var retention = new ConfigEntry("retention.ms", "777777");
    var change = new AlterConfigOp(retention, AlterConfigOp.OpType.SET);
    admin.incrementalAlterConfigs(Map.of(topic, List.of(change))).all().get();
    until(() -> {
      var settings = admin.describeConfigs(List.of(topic)).all().get().get(topic);
      return settings.get(retention.name()).value().equals(retention.value());
    });

    var resource = new ResourcePattern(ResourceType.TOPIC, SECOND, PatternType.LITERAL);
    var grant = new AccessControlEntry("User:a", "*", AclOperation.READ, AclPermissionType.ALLOW);
    admin.createAcls(List.of(new AclBinding(resource, grant))).all().get();
    until(() -> admin.describeAcls(AclBindingFilter.ANY).values().get().size() == 1);
  }

  private void reassignAndDeleteSecondTopic() throws Exception {
    var target = Optional.of(new NewPartitionReassignment(List.of(3, 2, 1)));
    admin.alterPartitionReassignments(Map.of(new TopicPartition(SECOND, 0), target)).all().get();
    until(() -> admin.listPartitionReassignments().reassignments().get().isEmpty());
    admin.deleteTopics(List.of(SECOND)).all().get();
    until(() -> !admin.listTopics().names().get().contains(SECOND));
  }

  private void consume() throws Exception {
    timer.close();
    producer.close();
    var settings = new HashMap<>(config);
    settings.putAll(Map.of("transactional.id", "t", "group.id", "g"));
    try (var writer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      writer.initTransactions();
      writer.beginTransaction();
      writer.send(new ProducerRecord<>(EVENTS, String.valueOf(sentCount.get())));
      writer.commitTransaction();
      acknowledged.add(String.valueOf(sentCount.getAndIncrement()));
    }

    var read = new ArrayList<String>();
    try (var reader = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      reader.subscribe(List.of(EVENTS));
      until(() -> {
        reader.poll(Duration.ofSeconds(2)).forEach(record -> read.add(record.value()));
        return new HashSet<>(read).containsAll(acknowledged);
      });
    }
    System.out.printf("sent %d, acknowledged %d, read %d%n", sentCount.get(), acknowledged.size(), read.size());
  }

  private boolean isInSync(String topic, int replicaCount) throws Exception {
    var partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
    return partitions.stream().allMatch(each -> each.leader() != null && each.isr().size() == replicaCount);
  }

  /** Retries failed requests, because brokers learn of a change one after another. */
  private static void until(Callable<Boolean> condition) throws Exception {
    ExecutionException lastError = null;
    for (long end = System.currentTimeMillis() + TIMEOUT_MS; System.currentTimeMillis() < end; ) {
      try {
        if (condition.call()) return;
      } catch (ExecutionException error) {
        lastError = error;
      }
      Thread.sleep(500);
    }
    throw new Exception("timed out", lastError);
  }
}
