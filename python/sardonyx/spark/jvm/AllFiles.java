package sardonyx;

import java.io.IOException;
import java.net.URI;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.util.Progressable;

/**
 * A view of a file system in which Spark's listing finds empty files, and names that start with an underscore. The view
 * also applies the source's patterns, because Hadoop takes "**" for one folder and fails on a colon in a name.
 *
 * <p>Spark accepts such a name if it contains "=", so the view inserts a mark after the underscore. All other paths stay
 * the same, so an existing checkpoint repeats no file. Compiled at run time by Janino; files.py has the settings.
 *
 * <p>A stream reads each name once. So the view shows it a replaced file under a further name, with a prefix that holds
 * the new modification time. Spark logs that name like any other, and the task that gets it makes a dead letter.
 */
public class AllFiles extends FileSystem {
    private static final Pattern STREAM_THREAD = Pattern.compile("id = ([0-9a-f-]{36}), runId");
    private FileSystem files;
    private String mark;
    private GlobPattern wanted;
    private final ArrayList patterns = new ArrayList();
    private final HashSet roots = new HashSet();
    private final HashSet omitted = new HashSet();

    public void initialize(URI uri, Configuration settings) throws IOException {
        setConf(settings);
        mark = settings.get("sardonyx.mark");
        wanted = new GlobPattern(settings.get("sardonyx.glob", "*"));
        Configuration original = new Configuration(settings);
        String key = "fs." + uri.getScheme() + ".impl";
        for (String name : new String[] {key, key + ".disable.cache"}) {
            original.unset(name);
            if (settings.get("sardonyx." + name) != null) {
                original.set(name, settings.get("sardonyx." + name));
            }
        }
        files = FileSystem.get(uri, original);
    }

    /** Not part of initialize, because Spark creates a view for each file of a batch. */
    private void readPatterns() throws IOException {
        if (!patterns.isEmpty()) {
            return;
        }
        for (String root : getConf().get("sardonyx.roots").split("\n")) {
            roots.add(new Path(root).toUri().getPath());
        }
        omitted.addAll(roots);
        omitted.addAll(java.util.Arrays.asList(getConf().get("sardonyx.omitted", "").split("\n")));
        for (String given : getConf().get("sardonyx.patterns").split("\n")) {
            for (Object pattern : GlobExpander.expand(makeQualified(new Path(given)).toUri().getPath())) {
                String[] names = ((String) pattern).split("/");
                GlobPattern[] steps = new GlobPattern[names.length];
                for (int i = 0; i < names.length; i++) {
                    steps[i] = names[i].equals("**") ? null : new GlobPattern(names[i]);
                }
                patterns.add(steps);
            }
        }
    }

    public FileStatus getFileStatus(Path path) throws IOException {
        if (isReplacement(path)) { // its batch must not depend on the file, which may be gone
            return new FileStatus(1L, false, 1, 0L, Long.parseLong(path.getName().split("=")[4]), path);
        }
        FileStatus status = files.getFileStatus(real(path));
        return status.isDirectory() ? shown(status, makeQualified(path)) : child(path.getParent(), status);
    }

    /** Omits other roots, which Spark lists too: with a mark in their paths, their files would be read twice. */
    public FileStatus[] listStatus(Path path) throws IOException {
        if (isReplacement(path)) {
            return new FileStatus[] {getFileStatus(path)};
        }
        ArrayList listed = new ArrayList();
        FileStatus[] entries = files.listStatus(real(path));
        for (FileStatus found : entries) {
            if (found.getPath().depth() == makeQualified(path).depth()) { // a logged file counts, whatever the pattern
                listed.add(child(path.getParent(), found));
            } else if (found.getPath().getName().matches("_delta_log|[.]hoodie") && selectsParquet(entries)) {
                throw new IOException(real(path) + " is a table whose files may hold deleted rows; load it by its format");
            } else if (isSelected(found)) {
                FileStatus shown = child(path, found);
                listed.add(found.isSymlink() ? getFileStatus(shown.getPath()) : shown); // such as a mount of viewfs
            }
        }
        applyAnnouncement(makeQualified(path).toUri(), listed);
        return (FileStatus[]) listed.toArray(new FileStatus[0]);
    }

    private boolean isSelected(FileStatus status) throws IOException {
        readPatterns();
        String text = status.getPath().toUri().getPath();
        for (Object steps : patterns) {
            if (!omitted.contains(text) && selects((GlobPattern[]) steps, 0, text.split("/"), 0, !status.isFile())) {
                return true;
            }
        }
        return false;
    }

    /** Whether the source selects a Parquet file among or below some entries. */
    private boolean selectsParquet(FileStatus[] entries) throws IOException {
        for (FileStatus entry : entries) {
            String name = entry.getPath().getName();
            if (name.startsWith(".") || isBookkeeping(entry) || !isSelected(entry)) {
                continue;
            }
            try {
                if (entry.isDirectory() ? selectsParquet(files.listStatus(entry.getPath()))
                        : name.endsWith(".parquet") && wanted.matches(name)) {
                    return true;
                }
            } catch (java.io.FileNotFoundException removed) {
                continue;
            }
        }
        return false;
    }

    /** Changes a root's listing as `announce_to_stream` asks. Spark lists a root in the query's thread. */
    private void applyAnnouncement(URI root, ArrayList listed) throws IOException {
        Matcher query = STREAM_THREAD.matcher(Thread.currentThread().getName());
        if (!query.find()) {
            return;
        }
        readPatterns();
        if (!roots.contains(root.getPath())) {
            return;
        }
        String key = query.group(1) + " " + getConf().get("sardonyx.patterns") + " " + getConf().get("sardonyx.glob", "*");
        if (System.getProperty("sardonyx.refusal " + key) != null) {
            throw new IOException(System.getProperty("sardonyx.refusal " + key));
        }
        String unmarked = System.getProperty("sardonyx.unmarked " + key);
        if (unmarked != null) { // executors may list the subfolders, and have no announcement
            FileStatus[] entries = (FileStatus[]) listed.toArray(new FileStatus[0]);
            listed.clear();
            addFilesExcept(new HashSet(java.util.Arrays.asList(unmarked.split("\0"))), entries, listed);
        }
        for (String path : System.getProperty("sardonyx.replaced " + key, "").split("\0")) {
            if (!path.isEmpty()) {
                listed.add(getFileStatus(new Path(root.getScheme(), root.getAuthority(), path)));
            }
        }
    }

    /** Adds the files among and below some entries. It enters the folders that Spark would enter. */
    private void addFilesExcept(HashSet paths, FileStatus[] entries, ArrayList listed) throws IOException {
        for (FileStatus entry : entries) {
            if (!entry.isDirectory()) {
                if (!paths.contains(real(entry.getPath()).toUri().getPath())) {
                    listed.add(entry);
                }
            } else if (!entry.getPath().getName().matches("[.].*|_(?!(common_)?metadata$)[^=]*|.*[.]_COPYING_")) {
                try {
                    addFilesExcept(paths, listStatus(entry.getPath()), listed);
                } catch (java.io.FileNotFoundException removed) {
                    continue;
                }
            }
        }
    }

    private boolean isReplacement(Path path) {
        return path.getName().startsWith("_" + mark + "=replaced=");
    }

    /** Whether a path is a match, lies below a match, or is a folder that may hold one. A null step is "**". */
    private boolean selects(GlobPattern[] steps, int step, String[] names, int name, boolean isFolder) {
        if (step == steps.length || name == names.length) {
            return step == steps.length || isFolder;
        }
        if (steps[step] == null) {
            return selects(steps, step + 1, names, name, isFolder) || selects(steps, step, names, name + 1, isFolder);
        }
        return steps[step].matches(names[name]) && selects(steps, step + 1, names, name + 1, isFolder);
    }

    private boolean isBookkeeping(FileStatus status) {
        String name = status.getPath().getName() + (status.isDirectory() ? "/" : "");
        return name.matches(getConf().get("sardonyx.bookkeeping"));
    }

    /** Whether a folder is the checkpoint or the sink of a stream, which would otherwise read its own files. */
    private boolean isOfStream(FileStatus status) throws IOException {
        Path folder = status.getPath();
        return status.isDirectory() && (files.exists(new Path(folder, "_spark_metadata"))
                || files.exists(new Path(folder, "offsets")) && files.exists(new Path(folder, "metadata")));
    }

    /** The glob filter that Spark gets accepts every name with a mark, so only the wanted files get one. */
    private FileStatus child(Path folder, FileStatus status) throws IOException {
        String name = status.getPath().getName();
        boolean isWanted = (status.isDirectory() || wanted.matches(name)) && !isBookkeeping(status);
        boolean isListed = name.contains("=") || status.isDirectory() && name.matches("_(common_)?metadata");
        if (name.startsWith("_") && !isListed && isWanted && !isOfStream(status)) {
            name = "_" + mark + name.substring(1);
        }
        return shown(status, new Path(makeQualified(folder), new Path(null, null, name)));
    }

    /** Spark compares paths as text, so a path without a mark keeps its spelling, such as file:///a or file:/a. */
    private FileStatus shown(FileStatus status, Path marked) {
        Path path = marked.toString().contains(mark) ? marked : status.getPath();
        long length = status.getLen() == 0 && !isBookkeeping(status) ? 1L : status.getLen();
        return new FileStatus(length, status.isDirectory(), 1, 0L, status.getModificationTime(), path);
    }

    private Path real(Path path) {
        return new Path(path.toString().replace(mark, ""));
    }

    /** A replacement is empty. Spark opens it if the pipeline computes payloads from the column `content`. */
    public FSDataInputStream open(Path path, int buffer) throws IOException {
        if (!isReplacement(path)) {
            return files.open(real(path), buffer);
        }
        return new FSDataInputStream(new FSInputStream() {
            public int read() { return -1; }
            public void seek(long position) { }
            public long getPos() { return 0L; }
            public boolean seekToNewSource(long position) { return false; }
        });
    }

    /** The option cleanSource must leave a replaced file alone, since its content has not been read. */
    public boolean rename(Path from, Path to) throws IOException {
        return isReplacement(from) || files.rename(real(from), real(to));
    }

    public boolean delete(Path path, boolean all) throws IOException {
        return isReplacement(path) || files.delete(real(path), all);
    }

    public URI getUri() { return files.getUri(); }
    public Path makeQualified(Path path) { return files.makeQualified(path); }
    public Path getWorkingDirectory() { return files.getWorkingDirectory(); }
    public void setWorkingDirectory(Path path) { throw new UnsupportedOperationException(); }
    public boolean mkdirs(Path path, FsPermission mode) throws IOException { return files.mkdirs(real(path), mode); }
    public FSDataOutputStream append(Path path, int buffer, Progressable progress) { throw new UnsupportedOperationException(); }

    public FSDataOutputStream create(
            Path path, FsPermission mode, boolean overwrite, int buffer, short copies, long block, Progressable progress) {
        throw new UnsupportedOperationException();
    }
}
