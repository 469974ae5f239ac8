package sardonyx;

import java.lang.reflect.Method;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.spark.paths.SparkPath;
import scala.Product;
import scala.collection.Iterable;
import scala.collection.Iterator;

/**
 * Asks a FileStreamSource which files it has yet to read; sources.py uses the answers.
 *
 * <p>A file is a Product that begins with its path and ends with its modification time. Compiled at run time by Spark's
 * Janino, which has neither generics nor lambdas.
 */
public class UnreadFiles {
    /** The file of the current listing that the source will read last; null if it has taken them all. */
    public Object last(Object source) throws Exception {
        Object listing = call(source, "allFilesForTriggerAvailableNow");
        Iterator files = ((Iterable) (listing == null ? call(source, "fetchAllFiles") : listing)).iterator();
        Object seen = call(source, "seenFiles");
        Object last = null;
        while (files.hasNext()) {
            Product file = (Product) files.next();
            if (isNew(seen, file)) {
                last = file;
            }
        }
        return last;
    }

    /** Whether the source will still read a file that `last` has returned. */
    public boolean isUnread(Object source, Object file) throws Exception {
        Path path = ((SparkPath) ((Product) file).productElement(0)).toPath();
        return !wasRead(source, file) && path.getFileSystem((Configuration) call(source, "hadoopConf")).exists(path);
    }

    /** Whether the source has taken a file that `last` has returned. */
    public boolean wasRead(Object source, Object file) throws Exception {
        return !isNew(call(source, "seenFiles"), (Product) file);
    }

    private boolean isNew(Object seen, Product file) throws Exception {
        Method isNewFile = seen.getClass().getMethod("isNewFile", new Class[] {SparkPath.class, Long.TYPE});
        Object[] arguments = {file.productElement(0), file.productElement(file.productArity() - 1)};
        return ((Boolean) isNewFile.invoke(seen, arguments)).booleanValue();
    }

    private Object call(Object source, String name) throws Exception {
        Method method = source.getClass().getDeclaredMethod(name, new Class[0]);
        method.setAccessible(true);
        return method.invoke(source, new Object[0]);
    }
}
