package standin;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs one test method for each line of standard input: CLASS.METHOD, and the suffixes of its cases that are done already.
 * It prints lines of three fields with tabs between them: "started", "passed", "failed", "panicked" or "skipped", the case, and the reason.
 * After a method comes "done", or "spoiled" if a case has left threads behind that would fail the next ones.
 */
public final class Worker implements TestExecutionListener {
    private static final PrintStream EVENTS = System.out;
    private static final Pattern INVOCATION = Pattern.compile("invocation:#(\\d+)");
    private static final Pattern CLIENT_THREAD = Pattern.compile("(?i).*(kafka|consumer|producer|admin|StreamThread|event-handler).*");

    private final String method;
    private boolean hasFailed;

    private Worker(String method) {
        this.method = method;
    }

    public static void main(String[] arguments) throws InterruptedException {
        System.setOut(System.err);
        BlockingQueue<String> orders = new LinkedBlockingQueue<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        System.setIn(java.io.InputStream.nullInputStream());
        // If the runner ends in whatever way, so does this process, and with it every process of its namespace.
        new Thread(() -> {
            input.lines().forEach(orders::add);
            Runtime.getRuntime().halt(0);
        }, "orders").start();
        ReusedKeys.install();
        Launcher launcher = LauncherFactory.create();
        while (true) {
            List<String> order = List.of(orders.take().split(" "));
            Guard.done = Set.copyOf(order.subList(1, order.size()));
            Properties before = (Properties) System.getProperties().clone();
            new Worker(order.get(0)).run(launcher);
            System.setProperties(before);
            Thread.interrupted();
            boolean spoiled = Thread.getAllStackTraces().keySet().stream()
                    .anyMatch(thread -> CLIENT_THREAD.matcher(thread.getName()).matches());
            EVENTS.println(spoiled ? "spoiled\t\t" : "done\t\t");
        }
    }

    private void run(Launcher launcher) {
        int dot = method.lastIndexOf('.');
        try {
            Class<?> type = Discovery.load(method.substring(0, dot));
            List<Method> found = Discovery.tests(type).stream().filter(test -> test.getName().equals(method.substring(dot + 1))).toList();
            if (found.size() != 1) {
                throw new IllegalArgumentException(found.size() + " test methods have this name");
            }
            launcher.execute(LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectMethod(type, found.get(0)))
                    .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true").build(), this);
        } catch (ClassNotFoundException | LinkageError | RuntimeException failure) {
            report("failed", "", describe(failure));
        }
    }

    /** "[2]" for the second case of a method that has several. */
    static String suffix(String uniqueId) {
        Matcher invocation = INVOCATION.matcher(uniqueId);
        return invocation.find() ? "[" + invocation.group(1) + "]" : "";
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (test.isTest()) {
            Node.testIsOver = false;
            System.err.println("--- " + method + suffix(test.getUniqueId()) + " " + test.getDisplayName());
            report("started", test.getUniqueId(), "");
        }
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        if (!reason.equals(Guard.DONE)) {
            report("skipped", test.getUniqueId(), reason);
        }
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        List<String> panics = Node.killAll();
        ReusedKeys.startOver();
        String reason = result.getThrowable().map(Worker::describe).orElse("");
        if (!panics.isEmpty()) {
            report("panicked", test.getUniqueId(), panics.get(0));
        } else if (result.getStatus() == TestExecutionResult.Status.ABORTED) {
            report("skipped", test.getUniqueId(), reason);
        } else if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            // A class that fails after its case has failed only complains of that case's threads.
            if (test.isTest() || !hasFailed) {
                report("failed", test.getUniqueId(), reason);
            }
            hasFailed = true;
        } else if (test.isTest()) {
            report("passed", test.getUniqueId(), "");
        }
    }

    private void report(String event, String uniqueId, String reason) {
        EVENTS.println(event + "\t" + method + suffix(uniqueId) + "\t" + reason.replaceAll("\\s+", " "));
    }

    /** The failure with its causes, and where in the test it was. The stack trace goes to the log. */
    private static String describe(Throwable failure) {
        failure.printStackTrace();
        List<String> causes = new ArrayList<>();
        for (Throwable cause = failure; cause != null && causes.size() < 5; cause = cause.getCause()) {
            String message = String.valueOf(cause.getMessage());
            if (cause.getCause() == null || !message.equals(cause.getCause().toString())) {
                causes.add(cause.getClass().getSimpleName() + ": " + message.substring(0, Math.min(message.length(), 1000)));
            }
        }
        String place = Arrays.stream(failure.getStackTrace()).filter(frame -> frame.getClassName().matches(".*kafka.*Test")).limit(2)
                .map(frame -> frame.getMethodName() + ":" + frame.getLineNumber()).collect(Collectors.joining(" in "));
        return String.join(", because of ", causes) + (place.isEmpty() ? "" : " (" + place + ")");
    }
}
