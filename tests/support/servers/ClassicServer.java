import org.apache.activemq.broker.BrokerService;

/** Runs ActiveMQ Classic until it is killed. Arguments: the URLs to listen at. */
public class ClassicServer {
    public static void main(String[] arguments) throws Exception {
        // Otherwise it binds a port on all interfaces, to make its ids unique.
        System.setProperty("activemq.idgenerator.localport", "1");
        var broker = new BrokerService();
        broker.setUseJmx(false);
        for (var url : arguments) {
            broker.addConnector(url);
        }
        broker.start();
        System.out.println("Server startup complete");
        Thread.currentThread().join();
    }
}
