import com.espertech.esper.common.client.EPCompiled;
import com.espertech.esper.common.client.configuration.Configuration;
import com.espertech.esper.compiler.client.CompilerArguments;
import com.espertech.esper.compiler.client.EPCompilerProvider;
import com.espertech.esper.runtime.client.DeploymentOptions;
import com.espertech.esper.runtime.client.EPEventService;
import com.espertech.esper.runtime.client.EPRuntime;
import com.espertech.esper.runtime.client.EPRuntimeProvider;
import com.espertech.esper.runtime.client.EPStatement;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.lang.management.ManagementFactory;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Esper for `esper.py`. A request is a line of fields with tabs between them. Only `deploy`, `run` and `warm` reply:
 * with any number of `answer` lines, and then `done` and a number of seconds.
 */
public class EsperProcess {
    record Event(String type, Object[] values) {}

    record Answer(int statement, long time, Object[] row) {}

    /** Receives the rows of one statement. A subscriber is Esper's cheapest way of delivery. */
    public class Subscriber {
        private final int statement;

        Subscriber(int statement) {
            this.statement = statement;
        }

        public void update(Object[] row) {
            answers.add(new Answer(statement, clock.getCurrentTime() - shift, row));
        }
    }

    private final Configuration configuration = new Configuration();
    private final Map<String, String[]> types = new HashMap<>();
    private final List<String[]> statements = new ArrayList<>();
    private final List<Event> events = new ArrayList<>();
    private final List<Answer> answers = new ArrayList<>();
    private EPRuntime runtime;
    private EPEventService clock;
    private long start, end, shift;

    static Class<?> classOf(String type) {
        return switch (type) {
            case "int" -> long.class;
            case "float" -> double.class;
            case "Decimal" -> BigDecimal.class;
            default -> String.class;
        };
    }

    static Object valueOf(String type, String text) {
        return switch (type) {
            case "int" -> Long.valueOf(text);
            case "float" -> Double.valueOf(text);
            case "Decimal" -> new BigDecimal(text);
            default -> text;
        };
    }

    /** `type`, its name, and a name and a type for each field. */
    void addType(String[] request) {
        int count = request.length / 2 - 1;
        String[] names = new String[count], kinds = new String[count];
        Object[] classes = new Object[count];
        for (int field = 0; field < count; field++) {
            names[field] = request[2 + 2 * field];
            kinds[field] = request[3 + 2 * field];
            classes[field] = classOf(kinds[field]);
        }
        types.put(request[1], kinds);
        configuration.getCommon().addEventType(request[1], names, classes);
    }

    /** `event`, its type, and its values, of which the first is its time. */
    void addEvent(String[] request) {
        String[] kinds = types.get(request[1]);
        Object[] values = new Object[kinds.length];
        for (int field = 0; field < kinds.length; field++) {
            values[field] = valueOf(kinds[field], request[2 + field]);
        }
        events.add(new Event(request[1].intern(), values));
    }

    /** Deploys each `statement`: its text, and a name, a type and a value for each parameter. Returns wall seconds. */
    double deploy(long start, long end) throws Exception {
        this.start = start;
        this.end = end;
        configuration.getRuntime().getThreading().setInternalTimerEnabled(false);
        configuration.getCompiler().getByteCode().setAllowSubscriber(true);
        runtime = EPRuntimeProvider.getRuntime("runtime-" + System.nanoTime(), configuration);
        clock = runtime.getEventService();
        clock.advanceTime(start);
        long began = System.nanoTime();
        Map<String, EPCompiled> compiled = new HashMap<>();
        for (int number = 0; number < statements.size(); number++) {
            String[] request = statements.get(number);
            if (!compiled.containsKey(request[1])) {
                var arguments = new CompilerArguments(configuration);
                compiled.put(request[1], EPCompilerProvider.getCompiler().compile(request[1], arguments));
            }
            var options = new DeploymentOptions().setStatementSubstitutionParameter(statement -> {
                for (int at = 2; at < request.length; at += 3) {
                    if (statement.getSubstitutionParameterNames().containsKey(request[at])) {
                        statement.setObject(request[at], valueOf(request[at + 1], request[at + 2]));
                    }
                }
            });
            EPStatement[] made = runtime.getDeploymentService().deploy(compiled.get(request[1]), options).getStatements();
            made[made.length - 1].setSubscriber(new Subscriber(number));
        }
        return (System.nanoTime() - began) / 1e9;
    }

    /** Sends all events once, later than the pass before. Returns the CPU seconds of this thread alone. */
    double pass() {
        List<Event> shifted = new ArrayList<>(events.size());
        for (Event event : events) {
            Object[] values = event.values().clone();
            values[0] = (Long) values[0] + shift;
            shifted.add(new Event(event.type(), values));
        }
        answers.clear();
        var threads = ManagementFactory.getThreadMXBean();
        long began = threads.getCurrentThreadCpuTime();
        for (Event event : shifted) {
            advance((Long) event.values()[0]);
            clock.sendEventObjectArray(event.values(), event.type());
        }
        advance(end + shift);
        long spent = threads.getCurrentThreadCpuTime() - began;
        shift += end - start + 1;
        return spent / 1e9;
    }

    /** Stops at every timer on the way, so that each fires at its own time. */
    private void advance(long time) {
        if (time > clock.getCurrentTime()) {
            clock.advanceTimeSpan(time);
        }
    }

    /** Runs until a second of work has left the JIT compiler next to nothing to do, but for 20 seconds at most. */
    double warmUp() {
        var compiler = ManagementFactory.getCompilationMXBean();
        double spent = 0;
        long before;
        do {
            before = compiler.getTotalCompilationTime();
            for (double until = spent + 1; spent < until; ) {
                spent += pass();
            }
        } while (compiler.getTotalCompilationTime() - before > 20 && spent < 20);
        return spent;
    }

    void printAnswers(PrintWriter out) {
        for (Answer answer : answers) {
            out.print("answer\t" + answer.statement() + "\t" + answer.time());
            for (Object value : answer.row()) {
                out.print("\t" + value);
            }
            out.println();
        }
    }

    public static void main(String[] arguments) throws Exception {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintWriter(System.out, false, StandardCharsets.UTF_8);
        var loaded = new EsperProcess();
        for (String line; (line = in.readLine()) != null; ) {
            String[] request = line.split("\t", -1);
            Double seconds = null;
            switch (request[0]) {
                case "clear" -> {
                    if (loaded.runtime != null) {
                        loaded.runtime.destroy();
                    }
                    loaded = new EsperProcess();
                }
                case "type" -> loaded.addType(request);
                case "statement" -> loaded.statements.add(request);
                case "event" -> loaded.addEvent(request);
                case "deploy" -> seconds = loaded.deploy(Long.parseLong(request[1]), Long.parseLong(request[2]));
                case "warm" -> seconds = loaded.warmUp();
                case "run" -> {
                    seconds = loaded.pass();
                    if (request[1].equals("answers")) {
                        loaded.printAnswers(out);
                    }
                }
                default -> throw new IllegalArgumentException("unknown request: " + line);
            }
            if (seconds != null) {
                out.println("done\t" + seconds);
                out.flush();
            }
        }
    }
}
