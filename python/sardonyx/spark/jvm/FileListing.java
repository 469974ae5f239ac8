package sardonyx;

import java.io.File;
import java.io.IOException;
import java.io.Writer;
import java.nio.file.Files;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/** Lists a tree in one call from Python, for sources/hadoop_listing.py. Compiled at run time by Spark's Janino. */
public class FileListing {
    /**
     * Writes a line for each entry of a folder, or match of a pattern: kind, size, modification time, encoded path.
     * The entries of each subfolder with an ordinary name follow, after a line of the kind "in" that names it.
     */
    public void write(FileSystem system, String source, boolean isGlob, String target) throws IOException {
        Writer lines = Files.newBufferedWriter(new File(target).toPath(), new java.nio.file.OpenOption[0]);
        try {
            list(system, system.makeQualified(new Path(source)), isGlob, lines);
        } finally {
            lines.close();
        }
    }

    private void list(FileSystem system, Path path, boolean isGlob, Writer lines) throws IOException {
        FileStatus[] found;
        try {
            found = isGlob ? system.globStatus(path) : system.listStatus(path);
        } catch (java.io.FileNotFoundException removed) {
            return;
        }
        for (int i = 0; found != null && i < found.length; i++) {
            lines.write((found[i].isDirectory() ? "folder " : "file ") + found[i].getLen() + " ");
            lines.write(found[i].getModificationTime() + " " + found[i].getPath().toUri().getRawPath() + "\n");
        }
        // Hadoop omits local links to nothing, and names that the JVM cannot decode.
        boolean isLocal = !isGlob && "file".equals(path.toUri().getScheme());
        File[] local = isLocal ? new File(path.toUri().getPath()).listFiles() : null;
        for (int i = 0; local != null && local.length != found.length && i < local.length; i++) {
            boolean isUndecoded = local[i].getName().indexOf(0xFFFD) >= 0;
            if (!local[i].exists() && (isUndecoded || Files.isSymbolicLink(local[i].toPath()))) {
                lines.write("unreadable 0 0 " + local[i].toURI().getRawPath() + "\n");
            }
        }
        for (int i = 0; found != null && i < found.length; i++) {
            if (found[i].isDirectory() && !found[i].getPath().getName().matches("[._].*")) {
                lines.write("in 0 0 " + found[i].getPath().toUri().getRawPath() + "\n");
                list(system, found[i].getPath(), false, lines);
            }
        }
    }
}
