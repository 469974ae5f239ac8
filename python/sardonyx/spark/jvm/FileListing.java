package sardonyx;

import java.io.BufferedWriter;
import java.io.File;
import java.io.FileNotFoundException;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStreamWriter;
import java.io.Writer;
import java.util.HashSet;
import java.util.Set;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/**
 * Lists a source with the entries that Spark leaves out; sources/hadoop_listing.py reads the result.
 *
 * <p>Compiled at run time by Spark's Janino, which has neither generics nor lambdas.
 */
public class FileListing {
    /** Writes a line for each entry to a local file: kind, depth, size, modification time and encoded path. */
    public void write(FileSystem system, Path source, boolean isGlob, String target) throws IOException {
        Writer lines = new BufferedWriter(new OutputStreamWriter(new FileOutputStream(target), "UTF-8"));
        try {
            FileStatus[] roots = isGlob ? system.globStatus(source) : new FileStatus[] {system.getFileStatus(source)};
            for (int i = 0; roots != null && i < roots.length; i++) {
                if (roots[i].isDirectory()) {
                    folder(system, roots[i].getPath(), 0, lines);
                } else {
                    entry(system, roots[i], 0, lines);
                }
            }
        } finally {
            lines.close();
        }
    }

    private void folder(FileSystem system, Path folder, int depth, Writer lines) throws IOException {
        // Hadoop omits local names whose status it cannot read.
        boolean isLocal = "file".equals(folder.toUri().getScheme());
        File local = new File(folder.toUri().getPath());
        String[] names = isLocal ? local.list() : null;
        FileStatus[] statuses = children(system, folder);
        Set listed = new HashSet();
        for (int i = 0; i < statuses.length; i++) {
            listed.add(statuses[i].getPath().getName());
            entry(system, statuses[i], depth, lines);
        }
        for (int i = 0; names != null && i < names.length; i++) {
            File file = new File(local, names[i]);
            if (!listed.contains(names[i]) && isUnreadable(file)) {
                line("unreadable", depth, 0L, 0L, new Path("file", null, file.getPath()), lines);
            }
        }
    }

    private void entry(FileSystem system, FileStatus status, int depth, Writer lines) throws IOException {
        Path path = status.getPath();
        String name = path.getName();
        boolean isHidden =
            name.startsWith(".") || name.endsWith("._COPYING_") || (name.startsWith("_") && name.indexOf('=') < 0);
        if (!status.isDirectory()) {
            line(isHidden ? "hidden" : "file", depth, status.getLen(), status.getModificationTime(), path, lines);
        } else if (!isHidden) {
            folder(system, path, depth + 1, lines);
        } else {
            line("hidden_folder", depth, 0L, 0L, path, lines);
        }
    }

    /** A link to nothing, or a name that the JVM cannot decode; false for a file that was just removed. */
    private static boolean isUnreadable(File file) {
        if (file.getName().indexOf(0xFFFD) >= 0) {
            return true;
        }
        return !file.exists() && java.nio.file.Files.isSymbolicLink(file.toPath());
    }

    private static FileStatus[] children(FileSystem system, Path folder) throws IOException {
        try {
            return system.listStatus(folder);
        } catch (FileNotFoundException removed) {
            return new FileStatus[0];
        }
    }

    private static void line(String kind, int depth, long size, long modified, Path path, Writer lines)
            throws IOException {
        lines.write(kind + " " + depth + " " + size + " " + modified + " " + path.toUri().getRawPath() + "\n");
    }
}
