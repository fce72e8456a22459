package standin;

import java.io.IOException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.TreeSet;
import java.util.zip.ZipEntry;
import java.util.zip.ZipFile;
import org.junit.platform.commons.annotation.Testable;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ReflectionSupport;

/** Prints the test methods of some jars that run against a cluster, as CLASS.METHOD. */
public final class Discovery {
    private Discovery() {}

    public static void main(String[] jars) throws IOException, ClassNotFoundException {
        TreeSet<String> methods = new TreeSet<>();
        for (String path : jars) {
            try (ZipFile jar = new ZipFile(path)) {
                for (ZipEntry entry : Collections.list(jar.entries())) {
                    if (entry.getName().endsWith(".class") && !entry.getName().contains("$")) {
                        String code = new String(jar.getInputStream(entry).readAllBytes(), StandardCharsets.ISO_8859_1);
                        collect(entry.getName().replace('/', '.').replaceFirst("\\.class$", ""), code.contains("KafkaClusterTestKit"),
                                methods);
                    }
                }
            }
        }
        methods.forEach(System.out::println);
    }

    private static void collect(String name, boolean usesTestKit, TreeSet<String> methods) throws ClassNotFoundException {
        try {
            Class<?> type = load(name);
            boolean allStartCluster = usesTestKit || load("kafka.server.QuorumTestHarness").isAssignableFrom(type);
            for (Method method : Modifier.isAbstract(type.getModifiers()) ? List.<Method>of() : tests(type)) {
                if (allStartCluster || Arrays.stream(method.getAnnotations())
                        .anyMatch(mark -> mark.annotationType().getSimpleName().startsWith("ClusterTe"))) {
                    methods.add(name + "." + method.getName());
                }
            }
        } catch (LinkageError missing) {
            // The runner reports it as a failure, so that no class is left out unnoticed.
            methods.add(name + ".*");
        }
    }

    static Class<?> load(String name) throws ClassNotFoundException {
        return Class.forName(name, false, Discovery.class.getClassLoader());
    }

    static List<Method> tests(Class<?> type) {
        return ReflectionSupport.findMethods(type, method -> AnnotationSupport.isAnnotated(method, Testable.class),
                HierarchyTraversalMode.TOP_DOWN);
    }
}
