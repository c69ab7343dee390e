import static org.junit.jupiter.api.Assertions.*;

import java.nio.file.Path;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.*;
import org.apache.iceberg.*;
import org.apache.iceberg.avro.Avro;
import org.apache.iceberg.aws.s3.S3FileIO;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.data.GenericRecord;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.data.avro.*;
import org.apache.iceberg.exceptions.CommitFailedException;
import org.apache.iceberg.io.FileIO;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.types.Types;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.services.s3.model.*;

/** Concurrent appends to an Iceberg table through S3FileIO. The writers are spread over gateways. */
class IcebergCommits {
  static final int WRITERS = 6;
  static final int COMMITS = WRITERS * 8;
  static final String BUCKET = System.getProperty("bucket");
  static final String[] ENDPOINTS = System.getProperty("endpoints").split(",");
  static final Schema SCHEMA = new Schema(Types.NestedField.required(1, "id", Types.IntegerType.get()));
  static final Map<String, String> RETRIES = Map.of(
      TableProperties.COMMIT_NUM_RETRIES, "1000",
      TableProperties.COMMIT_MIN_RETRY_WAIT_MS, "10",
      TableProperties.COMMIT_MAX_RETRY_WAIT_MS, "200");

  /** SQLite orders the commits. The store must serve each new file at once from both gateways. */
  @Test
  void jdbcCatalogKeepsEveryCommit(@TempDir Path directory) throws Exception {
    var name = TableIdentifier.of("db", "events");
    var tables = new ArrayList<Table>();
    for (int writer = 0; writer < WRITERS; writer++) {
      var properties = new HashMap<>(ioProperties(writer));
      properties.put(CatalogProperties.URI, "jdbc:sqlite:" + directory.resolve("catalog") + "?busy_timeout=60000");
      properties.put(CatalogProperties.WAREHOUSE_LOCATION, "s3://" + BUCKET + "/jdbc");
      properties.put(CatalogProperties.FILE_IO_IMPL, S3FileIO.class.getName());
      var catalog = new JdbcCatalog();
      catalog.initialize("kelp", properties);
      tables.add(writer == 0 ? catalog.buildTable(name, SCHEMA).withProperties(RETRIES).create() : catalog.loadTable(name));
    }
    appendConcurrently(tables);
    assertEveryCommit(tables.get(0));
  }

  /** Only the store's conditional writes order the commits. */
  @Test
  void conditionalPointerKeepsEveryCommit() throws Exception {
    var conflicts = new AtomicInteger();
    var tables = createPointerTable("conditional", true, conflicts);
    appendConcurrently(tables);
    assertTrue(conflicts.get() > 0, "the writers never raced");
    assertEveryCommit(tables.get(0));
  }

  /** Shows that the previous test would detect a store that ignores If-Match. */
  @Test
  void unconditionalPointerLosesCommits() throws Exception {
    var tables = createPointerTable("unconditional", false, new AtomicInteger());
    appendConcurrently(tables);
    assertTrue(readIds(tables.get(0)).size() < COMMITS);
  }

  static void assertEveryCommit(Table table) throws Exception {
    var ids = IntStream.range(0, COMMITS).boxed().toList();
    assertEquals(ids, readIds(table));
    assertEquals(COMMITS, table.history().size());
    // Expiry deletes the old manifest lists with DeleteObjects.
    String oldList = table.snapshots().iterator().next().manifestListLocation();
    table.expireSnapshots().expireOlderThan(Long.MAX_VALUE).retainLast(1).commit();
    assertFalse(table.io().newInputFile(oldList).exists());
    assertEquals(ids, readIds(table));
  }

  static void appendConcurrently(List<Table> tables) throws Exception {
    var writers = IntStream.range(0, WRITERS).mapToObj(writer -> (Callable<Void>) () -> {
      for (int id = writer; id < COMMITS; id += WRITERS) append(tables.get(writer), id);
      return null;
    });
    var pool = Executors.newFixedThreadPool(WRITERS);
    for (var result : pool.invokeAll(writers.toList())) result.get();
    pool.shutdown();
  }

  static void append(Table table, int id) throws Exception {
    var file = table.io().newOutputFile(table.locationProvider().newDataLocation(id + ".avro"));
    var writer = Avro.writeData(file).forTable(table).createWriterFunc(DataWriter::create).<Record>build();
    try (writer) {
      writer.write(GenericRecord.create(SCHEMA).copy("id", id));
    }
    table.newFastAppend().appendFile(writer.toDataFile()).commit();
  }

  static List<Integer> readIds(Table table) throws Exception {
    table.refresh();
    var ids = new ArrayList<Integer>();
    try (var tasks = table.newScan().planFiles()) {
      for (var task : tasks) {
        var reader = Avro.read(table.io().newInputFile(task.file())).project(SCHEMA);
        try (var rows = reader.createResolvingReader(PlannedDataReader::create).<Record>build()) {
          for (Record row : rows) ids.add(row.get(0, Integer.class));
        }
      }
    }
    Collections.sort(ids);
    return ids;
  }

  static Map<String, String> ioProperties(int writer) {
    return Map.of("s3.endpoint", ENDPOINTS[writer % ENDPOINTS.length], "s3.path-style-access", "true");
  }

  static List<Table> createPointerTable(String name, boolean isConditional, AtomicInteger conflicts) {
    var tables = new ArrayList<Table>();
    for (int writer = 0; writer < WRITERS; writer++) {
      var io = new S3FileIO();
      io.initialize(ioProperties(writer));
      var operations = new PointerOperations(io, name, isConditional, conflicts);
      if (writer == 0) {
        String location = "s3://" + BUCKET + "/" + name;
        operations.commit(null, TableMetadata.newTableMetadata(SCHEMA, PartitionSpec.unpartitioned(), location, RETRIES));
      }
      tables.add(new BaseTable(operations, name));
    }
    return tables;
  }

  /**
   * Keeps the location of the current metadata file in an object. Iceberg has no such catalog: its
   * own use a database, or a rename, which S3 lacks.
   */
  static class PointerOperations extends BaseMetastoreTableOperations {
    final S3FileIO io;
    final String name;
    final boolean isConditional;
    final AtomicInteger conflicts;
    /** The pointer's ETag at the last refresh, or null before the table exists. */
    String etag;

    PointerOperations(S3FileIO io, String name, boolean isConditional, AtomicInteger conflicts) {
      this.io = io;
      this.name = name;
      this.isConditional = isConditional;
      this.conflicts = conflicts;
    }

    @Override
    public FileIO io() {
      return io;
    }

    @Override
    protected String tableName() {
      return name;
    }

    @Override
    protected void doRefresh() {
      try {
        var pointer = io.client().getObjectAsBytes(r -> r.bucket(BUCKET).key(name + "/pointer"));
        etag = pointer.response().eTag();
        refreshFromMetadataLocation(pointer.asUtf8String());
      } catch (NoSuchKeyException error) {
        disableRefresh();
      }
    }

    @Override
    protected void doCommit(TableMetadata base, TableMetadata metadata) {
      String location = writeNewMetadata(metadata, currentVersion() + 1);
      var request = PutObjectRequest.builder().bucket(BUCKET).key(name + "/pointer");
      if (base == null) request.ifNoneMatch("*");
      else if (isConditional) request.ifMatch(etag);
      try {
        io.client().putObject(request.build(), RequestBody.fromString(location));
      } catch (S3Exception error) {
        if (error.statusCode() != 412 && error.statusCode() != 409) throw error;
        conflicts.incrementAndGet();
        throw new CommitFailedException(error, "another writer changed the pointer of %s", name);
      }
    }
  }
}
