import static org.junit.jupiter.api.Assertions.*;

import java.io.ByteArrayInputStream;
import java.net.URI;
import java.net.http.*;
import java.nio.file.*;
import java.time.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.*;
import org.junit.jupiter.api.*;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.*;
import org.junit.jupiter.params.provider.*;
import software.amazon.awssdk.auth.credentials.*;
import software.amazon.awssdk.core.async.*;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.http.SdkHttpConfigurationOption;
import software.amazon.awssdk.http.crt.AwsCrtHttpClient;
import software.amazon.awssdk.http.nio.netty.NettyNioAsyncHttpClient;
import software.amazon.awssdk.http.urlconnection.UrlConnectionHttpClient;
import software.amazon.awssdk.services.s3.*;
import software.amazon.awssdk.services.s3.model.*;
import software.amazon.awssdk.services.s3.model.Tag;
import software.amazon.awssdk.services.s3.presigner.S3Presigner;
import software.amazon.awssdk.services.sts.StsClient;
import software.amazon.awssdk.transfer.s3.S3TransferManager;
import software.amazon.awssdk.utils.AttributeMap;

/**
 * The AWS SDK for Java with its default settings, apart from path-style addressing. The SDK signs
 * each chunk of an upload over HTTP, and sends unsigned chunks over HTTPS.
 */
@Timeout(120)
class SdkScenarios {
  static final int MIB = 1 << 20;
  static final URI ENDPOINT = URI.create(System.getProperty("endpoint"));
  static final String ODD_KEY = "a b+c/%2F é=&?#*~(😀).txt";
  static final byte[] SMALL = randomBytes(300_001);
  /** Three parts at the default part size of 8 MiB. */
  static final byte[] LARGE = randomBytes(17 * MIB + 1);
  static final S3Client s3 = syncBuilder().build();

  final String bucket = "java-" + UUID.randomUUID();
  @TempDir Path directory;

  @BeforeEach
  void createBucket() {
    s3.createBucket(r -> r.bucket(bucket));
    s3.waiter().waitUntilBucketExists(r -> r.bucket(bucket));
  }

  static Stream<Named<S3Client>> syncClients() {
    // The CRT ignores the JVM's trust store.
    var trustAll = AttributeMap.builder().put(SdkHttpConfigurationOption.TRUST_ALL_CERTIFICATES, true);
    var crt = AwsCrtHttpClient.builder().buildWithDefaults(trustAll.build());
    return Stream.of(
        Named.of("Apache", syncBuilder().build()),
        Named.of("URLConnection", syncBuilder().httpClient(UrlConnectionHttpClient.create()).build()),
        Named.of("CRT", syncBuilder().httpClient(crt).build()));
  }

  static Stream<Named<S3AsyncClient>> asyncClients() {
    var netty = S3AsyncClient.builder().endpointOverride(ENDPOINT).forcePathStyle(true)
        .httpClientBuilder(NettyNioAsyncHttpClient.builder()).multipartEnabled(true);
    var crt = S3AsyncClient.crtBuilder().endpointOverride(ENDPOINT).forcePathStyle(true)
        .httpConfiguration(c -> c.trustAllCertificatesEnabled(true));
    return Stream.of(Named.of("Netty", netty.build()), Named.of("CRT", crt.build()));
  }

  @ParameterizedTest
  @MethodSource("syncClients")
  void storesObjects(S3Client client) {
    for (byte[] data : List.of(new byte[0], SMALL)) {
      client.putObject(
          r -> r.bucket(bucket).key(ODD_KEY).contentEncoding("br").metadata(Map.of("a", "b  c")),
          RequestBody.fromInputStream(new ByteArrayInputStream(data), data.length));
      var object = client.getObjectAsBytes(r -> r.bucket(bucket).key(ODD_KEY).checksumMode("ENABLED"));
      assertArrayEquals(data, object.asByteArray());
      assertEquals("br", object.response().contentEncoding());
      assertEquals(Map.of("a", "b  c"), object.response().metadata());
      assertNotNull(object.response().checksumCRC32());
    }
    var range = client.getObjectAsBytes(r -> r.bucket(bucket).key(ODD_KEY).range("bytes=5-9").checksumMode("ENABLED"));
    assertArrayEquals(Arrays.copyOfRange(SMALL, 5, 10), range.asByteArray());
  }

  /** The gateway can respond before it has read the body, and the client must still see why. */
  @ParameterizedTest
  @MethodSource("syncClients")
  void reportsRejectedUploads(S3Client client) {
    put("key", SMALL);
    for (byte[] data : List.of(new byte[MIB - 4096], LARGE)) {
      var body = RequestBody.fromBytes(data);
      assertError(404, () -> client.putObject(r -> r.bucket("missing").key("key"), body));
      assertError(412, () -> client.putObject(r -> r.bucket(bucket).key("key").ifNoneMatch("*"), body));
    }
    assertArrayEquals(SMALL, client.getObjectAsBytes(r -> r.bucket(bucket).key("key")).asByteArray());
  }

  @ParameterizedTest
  @ValueSource(strings = {"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256", "SHA512", "XXHASH64"})
  void verifiesChecksums(String algorithm) {
    s3.putObject(r -> r.bucket(bucket).key("key").checksumAlgorithm(algorithm), RequestBody.fromBytes(SMALL));
    var object = s3.getObjectAsBytes(r -> r.bucket(bucket).key("key").checksumMode("ENABLED"));
    assertTrue(object.response().getValueForField("Checksum" + algorithm, String.class).isPresent());
    assertArrayEquals(SMALL, object.asByteArray());
  }

  @Test
  void uploadsAndCopiesParts() {
    put(ODD_KEY, LARGE);
    String id = s3.createMultipartUpload(r -> r.bucket(bucket).key("key")).uploadId();
    var copied = s3.uploadPartCopy(r -> r.sourceBucket(bucket).sourceKey(ODD_KEY).copySourceRange("bytes=0-" + (5 * MIB - 1))
        .destinationBucket(bucket).destinationKey("key").uploadId(id).partNumber(1));
    var uploaded = s3.uploadPart(r -> r.bucket(bucket).key("key").uploadId(id).partNumber(2),
        RequestBody.fromBytes(Arrays.copyOfRange(LARGE, 5 * MIB, LARGE.length)));
    assertEquals(2, s3.listPartsPaginator(r -> r.bucket(bucket).key("key").uploadId(id).maxParts(1)).parts().stream().count());
    s3.completeMultipartUpload(r -> r.bucket(bucket).key("key").uploadId(id).ifNoneMatch("*").multipartUpload(u -> u.parts(
        p -> p.partNumber(1).eTag(copied.copyPartResult().eTag()),
        p -> p.partNumber(2).eTag(uploaded.eTag()))));
    assertArrayEquals(LARGE, get("key"));
    var attributes = s3.getObjectAttributes(r -> r.bucket(bucket).key("key")
        .objectAttributes(ObjectAttributes.OBJECT_PARTS, ObjectAttributes.OBJECT_SIZE));
    assertEquals(LARGE.length, attributes.objectSize());
    assertEquals(2, attributes.objectParts().totalPartsCount());
  }

  @ParameterizedTest
  @MethodSource("asyncClients")
  void transfersFiles(S3AsyncClient client) throws Exception {
    try (var manager = S3TransferManager.builder().s3Client(client).build()) {
      for (byte[] data : List.of(new byte[0], SMALL, LARGE)) {
        Path file = Files.write(directory.resolve("file"), data);
        Path copy = directory.resolve("copy" + data.length);
        manager.uploadFile(t -> t.source(file).putObjectRequest(r -> r.bucket(bucket).key(ODD_KEY))).completionFuture().join();
        manager.copy(t -> t.copyObjectRequest(r -> r.sourceBucket(bucket).sourceKey(ODD_KEY)
            .destinationBucket(bucket).destinationKey("copy"))).completionFuture().join();
        manager.downloadFile(t -> t.destination(copy).getObjectRequest(r -> r.bucket(bucket).key("copy"))).completionFuture().join();
        assertArrayEquals(data, Files.readAllBytes(copy));
      }
    }
  }

  @ParameterizedTest
  @MethodSource("asyncClients")
  void transfersDirectories(S3AsyncClient client) throws Exception {
    Path source = Files.createDirectories(directory.resolve("source/a b")).getParent();
    var names = List.of("one", "a b/two+2", "a b/100%");
    for (String name : names) Files.writeString(source.resolve(name), name);
    Path copy = directory.resolve("copy");
    try (var manager = S3TransferManager.builder().s3Client(client).build()) {
      assertEquals(List.of(), manager.uploadDirectory(t -> t.bucket(bucket).source(source)).completionFuture().join().failedTransfers());
      assertEquals(List.of(), manager.downloadDirectory(t -> t.bucket(bucket).destination(copy)).completionFuture().join().failedTransfers());
    }
    for (String name : names) assertEquals(name, Files.readString(copy.resolve(name)));
  }

  @ParameterizedTest
  @MethodSource("asyncClients")
  void uploadsStreamsOfUnknownLength(S3AsyncClient client) {
    var body = AsyncRequestBody.forBlockingInputStream(null);
    var upload = client.putObject(r -> r.bucket(bucket).key("key"), body);
    body.writeInputStream(new ByteArrayInputStream(LARGE));
    upload.join();
    var download = client.getObject(r -> r.bucket(bucket).key("key").checksumMode("ENABLED"), AsyncResponseTransformer.toBytes());
    assertArrayEquals(LARGE, download.join().asByteArray());
  }

  @ParameterizedTest
  @MethodSource("asyncClients")
  void uploadsPartsWithChecksumsAndConditions(S3AsyncClient client) throws Exception {
    Path file = Files.write(directory.resolve("file"), LARGE);
    for (String algorithm : List.of("CRC64NVME", "SHA256")) {
      var request = PutObjectRequest.builder().bucket(bucket).key(algorithm).checksumAlgorithm(algorithm).ifNoneMatch("*").build();
      client.putObject(request, file).join();
      assertArrayEquals(LARGE, get(algorithm));
      var error = assertThrows(CompletionException.class, () -> client.putObject(request, file).join());
      assertEquals(412, assertInstanceOf(S3Exception.class, error.getCause()).statusCode());
    }
  }

  @Test
  void copiesMetadataAndTags() {
    s3.putObject(r -> r.bucket(bucket).key(ODD_KEY).metadata(Map.of("a", "b")).tagging("c=d%20e"), RequestBody.fromBytes(SMALL));
    s3.copyObject(r -> r.sourceBucket(bucket).sourceKey(ODD_KEY).destinationBucket(bucket).destinationKey("copy"));
    assertEquals(Map.of("a", "b"), s3.headObject(r -> r.bucket(bucket).key("copy")).metadata());
    assertEquals(List.of(Tag.builder().key("c").value("d e").build()), s3.getObjectTagging(r -> r.bucket(bucket).key("copy")).tagSet());
    assertArrayEquals(SMALL, get("copy"));
  }

  @Test
  void presignsUrls() throws Exception {
    var pathStyle = S3Configuration.builder().pathStyleAccessEnabled(true).build();
    try (var presigner = S3Presigner.builder().endpointOverride(ENDPOINT).serviceConfiguration(pathStyle).build()) {
      var lifetime = Duration.ofMinutes(5);
      var put = presigner.presignPutObject(p -> p.signatureDuration(lifetime).putObjectRequest(r -> r.bucket(bucket).key(ODD_KEY)));
      var get = presigner.presignGetObject(p -> p.signatureDuration(lifetime)
          .getObjectRequest(r -> r.bucket(bucket).key(ODD_KEY).responseContentType("text/x; a=b")));
      assertEquals(200, send(HttpRequest.newBuilder(put.url().toURI()).PUT(HttpRequest.BodyPublishers.ofByteArray(SMALL))).statusCode());
      var response = send(HttpRequest.newBuilder(get.url().toURI()));
      assertArrayEquals(SMALL, response.body());
      assertEquals(Optional.of("text/x; a=b"), response.headers().firstValue("content-type"));
      assertEquals(403, send(HttpRequest.newBuilder(get.url().toURI()).DELETE()).statusCode());
    }
  }

  @Test
  void paginatesListings() {
    var keys = List.of("a b", "a+b", ODD_KEY, "d/1", "d/2", "e<&>").stream().sorted().toList();
    for (String key : keys) {
      put(key, new byte[1]);
      s3.createMultipartUpload(r -> r.bucket(bucket).key(key));
    }
    for (String encoding : Arrays.asList(null, "url")) {
      var objects = s3.listObjectsV2Paginator(r -> r.bucket(bucket).maxKeys(2).encodingType(encoding));
      assertEquals(keys, objects.contents().stream().map(S3Object::key).toList());
      var folders = s3.listObjectsV2Paginator(r -> r.bucket(bucket).maxKeys(1).delimiter("/").encodingType(encoding));
      assertEquals(List.of("a b+c/", "d/"), folders.commonPrefixes().stream().map(CommonPrefix::prefix).toList());
      var versions = s3.listObjectVersionsPaginator(r -> r.bucket(bucket).maxKeys(2).encodingType(encoding));
      assertEquals(keys, versions.versions().stream().map(ObjectVersion::key).toList());
      var uploads = s3.listMultipartUploadsPaginator(r -> r.bucket(bucket).maxUploads(2).encodingType(encoding));
      assertEquals(keys, uploads.uploads().stream().map(MultipartUpload::key).toList());
    }
    assertTrue(s3.listBucketsPaginator(r -> r.maxBuckets(2)).buckets().stream().anyMatch(b -> b.name().equals(bucket)));
  }

  @Test
  void checksConditions() {
    String stale = put("key", new byte[1]).eTag();
    var body = RequestBody.fromBytes(SMALL);
    String current = s3.putObject(r -> r.bucket(bucket).key("key").ifMatch(stale), body).eTag();
    assertError(412, () -> s3.putObject(r -> r.bucket(bucket).key("key").ifMatch(stale), body));
    assertError(412, () -> s3.deleteObject(r -> r.bucket(bucket).key("key").ifMatch(stale)));
    assertError(304, () -> s3.getObject(r -> r.bucket(bucket).key("key").ifNoneMatch(current)));
    Instant modified = s3.headObject(r -> r.bucket(bucket).key("key")).lastModified();
    assertError(304, () -> s3.getObject(r -> r.bucket(bucket).key("key").ifModifiedSince(modified)));
    s3.deleteObject(r -> r.bucket(bucket).key("key").ifMatch(current));
  }

  @Test
  void keepsVersions() {
    s3.putBucketVersioning(r -> r.bucket(bucket).versioningConfiguration(c -> c.status("Enabled")));
    String first = put("key", SMALL).versionId();
    String second = put("key", new byte[1]).versionId();
    String marker = s3.deleteObject(r -> r.bucket(bucket).key("key")).versionId();
    assertThrows(NoSuchKeyException.class, () -> get("key"));
    assertArrayEquals(SMALL, s3.getObjectAsBytes(r -> r.bucket(bucket).key("key").versionId(first)).asByteArray());
    var deleted = s3.deleteObjects(r -> r.bucket(bucket).delete(d -> d.objects(
        o -> o.key("key").versionId(marker), o -> o.key("key").versionId(second))));
    assertEquals(2, deleted.deleted().size());
    assertArrayEquals(SMALL, get("key"));
  }

  @Test
  void locksObjects() {
    String locked = bucket + "-locked";
    s3.createBucket(r -> r.bucket(locked).objectLockEnabledForBucket(true));
    Instant until = Instant.ofEpochSecond(Instant.now().getEpochSecond() + 3600);
    String version = s3.putObject(r -> r.bucket(locked).key("key").objectLockMode("GOVERNANCE").objectLockRetainUntilDate(until),
        RequestBody.fromBytes(SMALL)).versionId();
    assertEquals(until, s3.headObject(r -> r.bucket(locked).key("key")).objectLockRetainUntilDate());
    assertError(403, () -> s3.deleteObject(r -> r.bucket(locked).key("key").versionId(version)));
    s3.deleteObject(r -> r.bucket(locked).key("key").versionId(version).bypassGovernanceRetention(true));
  }

  @Test
  void configuresBuckets() {
    var lifecycle = LifecycleRule.builder().id("old").status("Enabled").filter(f -> f.prefix("logs/"))
        .expiration(e -> e.date(Instant.parse("2099-01-01T00:00:00Z"))).build();
    s3.putBucketLifecycleConfiguration(r -> r.bucket(bucket).lifecycleConfiguration(c -> c.rules(lifecycle)));
    assertEquals(List.of(lifecycle), s3.getBucketLifecycleConfiguration(r -> r.bucket(bucket)).rules());
    var cors = CORSRule.builder().allowedMethods("GET").allowedOrigins("*").build();
    s3.putBucketCors(r -> r.bucket(bucket).corsConfiguration(c -> c.corsRules(cors)));
    assertEquals(List.of(cors), s3.getBucketCors(r -> r.bucket(bucket)).corsRules());
    assertEquals("", s3.getBucketLocation(r -> r.bucket(bucket)).locationConstraintAsString());
    assertEquals(Permission.FULL_CONTROL, s3.getBucketAcl(r -> r.bucket(bucket)).grants().get(0).permission());
  }

  @Test
  void usesSessionCredentials() {
    try (var sts = StsClient.builder().endpointOverride(ENDPOINT).build()) {
      var session = sts.getSessionToken().credentials();
      var keys = AwsSessionCredentials.create(session.accessKeyId(), session.secretAccessKey(), session.sessionToken());
      try (var client = syncBuilder().credentialsProvider(() -> keys).build()) {
        client.putObject(r -> r.bucket(bucket).key("key"), RequestBody.fromBytes(SMALL));
      }
    }
    assertArrayEquals(SMALL, get("key"));
  }

  @Test
  void mapsErrors() {
    put("key", SMALL);
    assertThrows(NoSuchBucketException.class, () -> s3.headBucket(r -> r.bucket("missing")));
    assertThrows(NoSuchKeyException.class, () -> s3.headObject(r -> r.bucket(bucket).key("missing")));
    String id = s3.createMultipartUpload(r -> r.bucket(bucket).key("key")).uploadId();
    s3.abortMultipartUpload(r -> r.bucket(bucket).key("key").uploadId(id));
    assertError(404, "NoSuchUpload", () -> s3.listParts(r -> r.bucket(bucket).key("key").uploadId(id)));
    assertError(409, "BucketNotEmpty", () -> s3.deleteBucket(r -> r.bucket(bucket)));
    assertError(416, "InvalidRange", () -> s3.getObject(r -> r.bucket(bucket).key("key").range("bytes=999999-")));
    assertError(400, "BadDigest", () -> s3.putObject(r -> r.bucket(bucket).key("key").checksumCRC32("AAAAAA=="), RequestBody.fromBytes(SMALL)));
    var wrongKeys = AwsBasicCredentials.create(System.getenv("AWS_ACCESS_KEY_ID"), "wrong");
    try (var client = syncBuilder().credentialsProvider(() -> wrongKeys).build()) {
      assertError(403, "SignatureDoesNotMatch", client::listBuckets);
    }
  }

  static S3ClientBuilder syncBuilder() {
    return S3Client.builder().endpointOverride(ENDPOINT).forcePathStyle(true);
  }

  static byte[] randomBytes(int length) {
    byte[] bytes = new byte[length];
    new Random(length).nextBytes(bytes);
    return bytes;
  }

  static HttpResponse<byte[]> send(HttpRequest.Builder request) throws Exception {
    return HttpClient.newHttpClient().send(request.build(), HttpResponse.BodyHandlers.ofByteArray());
  }

  static S3Exception assertError(int status, Executable request) {
    var error = assertThrows(S3Exception.class, request);
    assertEquals(status, error.statusCode());
    assertNotNull(error.requestId());
    return error;
  }

  static void assertError(int status, String code, Executable request) {
    assertEquals(code, assertError(status, request).awsErrorDetails().errorCode());
  }

  PutObjectResponse put(String key, byte[] data) {
    return s3.putObject(r -> r.bucket(bucket).key(key), RequestBody.fromBytes(data));
  }

  byte[] get(String key) {
    return s3.getObjectAsBytes(r -> r.bucket(bucket).key(key).checksumMode("ENABLED")).asByteArray();
  }
}
