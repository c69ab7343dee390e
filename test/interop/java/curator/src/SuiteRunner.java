package kelp;

import java.io.PrintStream;
import java.util.List;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.TestSource;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Usage: SuiteRunner CLASS [OMITTED_METHOD...]
 *
 * <p>Prints "RESULT, method, outcome, error" with tabs for each case. A case has passed only if it
 * had a session on a monitor: some tests replace the server factory, and so test ZooKeeper itself.
 */
public class SuiteRunner implements TestExecutionListener {
  /** Some tests replace System.out. */
  private static final PrintStream OUT = System.out;

  public static void main(String[] arguments) {
    var omitted = List.of(arguments).subList(1, arguments.length);
    PostDiscoveryFilter filter =
        test -> FilterResult.includedIf(!omitted.contains(methodOf(test.getSource().orElse(null))));
    var request = LauncherDiscoveryRequestBuilder.request()
        .selectors(DiscoverySelectors.selectClass(arguments[0]))
        .filters(filter)
        .configurationParameter("junit.jupiter.execution.timeout.default", "300s")
        .build();
    LauncherFactory.create().execute(request, new SuiteRunner());
    // Tests leave threads running.
    Runtime.getRuntime().halt(0);
  }

  private static String methodOf(TestSource source) {
    return source instanceof MethodSource method ? method.getMethodName() : "(class)";
  }

  @Override
  public void executionStarted(TestIdentifier id) {
    System.setProperty("zookeeper.serverCnxnFactory", KelpFactory.class.getName());
    KelpMonitor.USED_COUNT.set(0);
  }

  @Override
  public void executionFinished(TestIdentifier id, TestExecutionResult result) {
    var error = result.getThrowable();
    if (!id.isTest() && error.isEmpty()) return;
    String outcome = "passed";
    if (KelpMonitor.USED_COUNT.get() == 0) outcome = "used no monitor";
    if (error.isPresent()) outcome = "failed";
    String message = error.map(Throwable::toString).orElse("").replaceAll("\\s+", " ");
    String method = methodOf(id.getSource().orElse(null));
    OUT.println("\n" + String.join("\t", "RESULT", method, outcome, message));
  }
}
