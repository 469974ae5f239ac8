import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import software.amazon.event.ruler.Machine;

/** Event Ruler as a `contenders.Process`. Arguments: a file of rules and a file of events, one JSON text per line. */
public class EventRuler {
    private static final ThreadMXBean THREADS = ManagementFactory.getThreadMXBean();

    /** Keeps the JIT compiler from removing the calls. */
    static long matches;

    /** CPU time of this thread alone: garbage collection and compilation are not charged. */
    static double cpuSeconds(Machine machine, List<String> events, int passes) throws Exception {
        long began = THREADS.getCurrentThreadCpuTime();
        for (int pass = 0; pass < passes; pass++) {
            for (String event : events) {
                matches += machine.rulesForJSONEvent(event).size();
            }
        }
        return (THREADS.getCurrentThreadCpuTime() - began) / 1e9;
    }

    /** Runs until a whole second of matching has left the JIT compiler next to nothing to do. */
    static void warmUp(Machine machine, List<String> events) throws Exception {
        var compiler = ManagementFactory.getCompilationMXBean();
        long before;
        do {
            before = compiler.getTotalCompilationTime();
            for (double spent = 0; spent < 1; ) {
                spent += cpuSeconds(machine, events, 1);
            }
        } while (compiler.getTotalCompilationTime() - before > 10);
    }

    public static void main(String[] arguments) throws Exception {
        Machine machine = Machine.builder().build();
        int number = 0;
        for (String rule : Files.readAllLines(Path.of(arguments[0]))) {
            machine.addRule(Integer.toString(number++), rule);
        }
        List<String> events = Files.readAllLines(Path.of(arguments[1]));
        List<List<String>> answers = new ArrayList<>();
        for (String event : events) {
            answers.add(machine.rulesForJSONEvent(event));
        }
        warmUp(machine, events);
        System.out.println(answers);
        var requests = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = requests.readLine()) != null; ) {
            System.out.println(cpuSeconds(machine, events, Integer.parseInt(line)));
        }
    }
}
