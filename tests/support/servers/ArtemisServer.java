import java.util.Set;
import org.apache.activemq.artemis.core.security.CheckType;
import org.apache.activemq.artemis.core.security.Role;
import org.apache.activemq.artemis.core.server.embedded.EmbeddedActiveMQ;
import org.apache.activemq.artemis.spi.core.security.ActiveMQSecurityManager;

/** Runs Artemis until it is killed. Arguments: the URL of broker.xml, and the only user with its password. */
public class ArtemisServer {
    public static void main(String[] arguments) throws Exception {
        var users = new ActiveMQSecurityManager() {
            @Override
            public boolean validateUser(String user, String password) {
                return arguments[1].equals(user) && arguments[2].equals(password);
            }

            @Override
            public boolean validateUserAndRole(String user, String password, Set<Role> roles, CheckType check) {
                return validateUser(user, password);
            }
        };
        new EmbeddedActiveMQ().setConfigResourcePath(arguments[0]).setSecurityManager(users).start();
        System.out.println("Server startup complete");
        Thread.currentThread().join();
    }
}
