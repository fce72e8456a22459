package standin;

import java.lang.reflect.Method;
import java.util.Set;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;

/** JUnit calls this around every case: it passes over those that are done, and notes when a case's body has ended. */
public final class Guard implements ExecutionCondition, InvocationInterceptor {
    static final String DONE = "ran in an earlier JVM";
    /** The suffixes of the current method's cases that are done, such as "[2]". */
    static volatile Set<String> done = Set.of();

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        return done.contains(Worker.suffix(context.getUniqueId()))
                ? ConditionEvaluationResult.disabled(DONE) : ConditionEvaluationResult.enabled("");
    }

    @Override
    public void interceptTestMethod(Invocation<Void> body, ReflectiveInvocationContext<Method> method, ExtensionContext context)
            throws Throwable {
        try {
            body.proceed();
        } finally {
            Node.testIsOver = true;
        }
    }

    @Override
    public void interceptTestTemplateMethod(Invocation<Void> body, ReflectiveInvocationContext<Method> method, ExtensionContext context)
            throws Throwable {
        interceptTestMethod(body, method, context);
    }
}
