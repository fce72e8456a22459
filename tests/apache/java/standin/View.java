package standin;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.Arrays;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.mockito.invocation.InvocationOnMock;

/** An object of one of Kafka's internal types that has only some of its methods. */
final class View {
    private View() {}

    /** A call goes to the method of `answers` with the same name and parameters. Any other call is a NoSuchMethodError. */
    static <T> T of(Class<T> type, Object answers) {
        return Mockito.mock(type, Mockito.withSettings().mockMaker(MockMakers.SUBCLASS).stubOnly()
                .defaultAnswer(call -> answer(type, answers, call)));
    }

    private static Object answer(Class<?> type, Object answers, InvocationOnMock call) throws Throwable {
        Method asked = call.getMethod();
        for (Method method : answers.getClass().getDeclaredMethods()) {
            if (method.getName().equals(asked.getName()) && Arrays.equals(method.getParameterTypes(), asked.getParameterTypes())) {
                method.setAccessible(true);
                try {
                    return method.invoke(answers, call.getRawArguments());
                } catch (InvocationTargetException thrown) {
                    throw thrown.getCause();
                }
            }
        }
        if (asked.getName().equals("toString")) {
            return type.getSimpleName();
        }
        throw new NoSuchMethodError(type.getName() + "." + asked.getName() + "()");
    }
}
