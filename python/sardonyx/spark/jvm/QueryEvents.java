package sardonyx;

import java.util.function.BiConsumer;
import org.apache.spark.sql.streaming.StreamingQueryListener;

/**
 * Tells Python when a streaming query starts or ends. A listener of PySpark would also convert every progress.
 *
 * <p>Compiled at run time by Spark's Janino, which has neither generics nor lambdas.
 */
public class QueryEvents extends StreamingQueryListener {
    private BiConsumer target;

    /** A listener that calls the target with "started" and the query's id, or with "ended" and the id of its run. */
    public QueryEvents calling(BiConsumer target) {
        QueryEvents listener = new QueryEvents();
        listener.target = target;
        return listener;
    }

    public void onQueryStarted(StreamingQueryListener.QueryStartedEvent event) {
        target.accept("started", event.id().toString());
    }

    public void onQueryProgress(StreamingQueryListener.QueryProgressEvent event) {}

    public void onQueryTerminated(StreamingQueryListener.QueryTerminatedEvent event) {
        try {
            target.accept("ended", event.runId().toString());
        } catch (py4j.Py4JException pythonHasExited) {
            // This event is asynchronous, so a program that ends with its query may not receive it.
        }
    }
}
