import java.util.List;
import java.util.concurrent.TimeoutException;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.StreamingQueryException;

/**
 * {@code Sales BROKER TOPIC FOLDER} counts the records of TOPIC in a batch for each isolation level, and writes "LEVEL COUNT" to
 * TOPIC-counts. Then a streaming query copies the values of TOPIC to TOPIC-out.
 */
final class Sales {
    private static final String BROKER = "kafka.bootstrap.servers";

    private Sales() {}

    public static void main(String[] args) throws StreamingQueryException, TimeoutException {
        var broker = args[0];
        var topic = args[1];
        var spark = SparkSession.builder()
                .master("local[2]")
                .config("spark.driver.host", "127.0.0.1")
                .config("spark.log.level", "WARN")
                .config("spark.sql.warehouse.dir", args[2] + "/warehouse")
                .config("spark.ui.enabled", false)
                .getOrCreate();
        for (var level : List.of("read_uncommitted", "read_committed")) {
            spark.read().format("kafka").option(BROKER, broker).option("subscribe", topic).option("kafka.isolation.level", level).load()
                    .selectExpr("concat('%s ', count(*)) AS value".formatted(level))
                    .write().format("kafka").option(BROKER, broker).option("topic", topic + "-counts").save();
        }
        spark.readStream().format("kafka").option(BROKER, broker).option("subscribe", topic).option("startingOffsets", "earliest").load()
                .select("value")
                .writeStream().format("kafka").option(BROKER, broker).option("topic", topic + "-out")
                .option("checkpointLocation", args[2] + "/checkpoint")
                .start()
                .awaitTermination();
    }
}
