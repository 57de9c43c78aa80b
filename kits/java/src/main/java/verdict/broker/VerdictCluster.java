package verdict.broker;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Registers {@link VerdictExtension} for a test class or test method, and makes it start a cluster.
 *
 * <p>The annotation of a method overrides that of its class, and that of a nested class overrides that of the enclosing
 * class. A test fails if it asks for another number of brokers than the cluster that its class shares.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@ExtendWith(VerdictExtension.class)
public @interface VerdictCluster {
    /** The number of brokers, from 1 to 9. */
    int brokers();
}
