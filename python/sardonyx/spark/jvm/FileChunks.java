package sardonyx;

import java.io.BufferedInputStream;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.util.Arrays;
import java.util.Iterator;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.UnsupportedFileSystemException;
import org.apache.hadoop.io.IOUtils;
import org.apache.spark.TaskContext;
import org.apache.spark.api.java.function.MapPartitionsFunction;
import org.apache.spark.broadcast.Broadcast;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.RowFactory;
import org.apache.spark.util.SerializableConfiguration;
import org.apache.spark.util.TaskCompletionListener;

/**
 * Turns rows (file, uri) into rows (file, error, chunk); sources/chunks.py describes them.
 *
 * <p>Compiled at run time by Spark's Janino, which has neither generics nor lambdas.
 */
public class FileChunks implements MapPartitionsFunction {
    /** Small, because Spark limits an Arrow batch by its number of rows: 10,000 make 20 MB. */
    static final int CHUNK_BYTES = 2048;

    private Broadcast configuration;

    public void configure(Broadcast configuration) {
        this.configuration = configuration;
    }

    public Iterator call(Iterator files) {
        Rows rows = new Rows(files, ((SerializableConfiguration) configuration.value()).value());
        TaskContext.get().addTaskCompletionListener(rows);
        return rows;
    }

    static class Rows implements Iterator, TaskCompletionListener {
        private final Iterator files;
        private final Configuration configuration;
        private volatile InputStream stream;
        private String uri;

        Rows(Iterator files, Configuration configuration) {
            this.files = files;
            this.configuration = configuration;
        }

        public boolean hasNext() {
            return stream != null || files.hasNext();
        }

        public Object next() {
            Row given = stream == null ? (Row) files.next() : null;
            try {
                return given != null ? open(given) : row(null, null, read());
            } catch (IOException error) {
                boolean inSession = configuration.getBoolean("spark.sql.files.ignoreCorruptFiles", false);
                if (configuration.getBoolean("ignoreCorruptFiles", inSession)) {
                    IOUtils.closeStream(stream);
                    stream = null;
                    // A NUL byte is never XML, so a file that breaks off is reported even between documents.
                    return given != null ? row(given.get(0), error.toString(), null) : row(null, null, new byte[1]);
                }
                // An outage or expired credentials are no fault of the file. Spark retries the task.
                throw new UncheckedIOException("cannot read " + uri + ": " + error, error);
            }
        }

        public void onTaskCompletion(TaskContext context) {
            IOUtils.closeStream(stream);
        }

        private Row open(Row given) throws IOException {
            Object file = given.get(0);
            uri = given.getString(1);
            if (uri == null) {
                return row(file, null, null);
            }
            Path path;
            try {
                path = new Path(uri);
            } catch (IllegalArgumentException error) {
                return row(file, error.toString(), null);
            }
            try {
                stream = new BufferedInputStream(path.getFileSystem(configuration).open(path), 65536);
            } catch (FileNotFoundException error) {
                return row(file, error.toString(), null);
            } catch (UnsupportedFileSystemException error) {
                return row(file, error.toString(), null);
            }
            return row(file, null, read());
        }

        private byte[] read() throws IOException {
            byte[] chunk = new byte[CHUNK_BYTES];
            for (int size = 0; size < CHUNK_BYTES; ) {
                int count = stream.read(chunk, size, CHUNK_BYTES - size);
                if (count < 0) {
                    stream.close();
                    stream = null;
                    return Arrays.copyOf(chunk, size);
                }
                size += count;
            }
            return chunk;
        }

        private static Row row(Object file, String error, byte[] chunk) {
            return RowFactory.create(new Object[] {file, error, chunk});
        }
    }
}
