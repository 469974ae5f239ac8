import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.*;
import java.util.stream.Stream;
import org.apache.lucene.analysis.*;
import org.apache.lucene.analysis.miscellaneous.ASCIIFoldingFilter;
import org.apache.lucene.analysis.tokenattributes.CharTermAttribute;
import org.apache.lucene.analysis.util.CharTokenizer;
import org.apache.lucene.document.*;
import org.apache.lucene.index.IndexOptions;
import org.apache.lucene.index.Term;
import org.apache.lucene.monitor.*;
import org.apache.lucene.queries.spans.*;
import org.apache.lucene.search.*;
import org.apache.lucene.search.BooleanClause.Occur;

/** Lucene Monitor for lucene.py, which describes the two files that are its arguments, and the requests. */
public class LuceneMonitor {
    private static final Analyzer ANALYZER = new Analyzer() {
        @Override
        protected TokenStreamComponents createComponents(String field) {
            Tokenizer words = CharTokenizer.fromTokenCharPredicate(Character::isLetterOrDigit);
            return new TokenStreamComponents(words, new ASCIIFoldingFilter(new LowerCaseFilter(words)));
        }

        /** No phrase and no proximity reaches from one value of a field to the next. */
        @Override
        public int getPositionIncrementGap(String field) {
            return 100;
        }
    };

    /** Lets a presearcher look up prefixes by their first letters. Without it, a prefix selects every document. */
    private static final class Prefixes implements CustomQueryHandler {
        private static final int LETTERS = 5;

        @Override
        public QueryTree handleQuery(Query query, TermWeightor weightor) {
            if (!(query instanceof PrefixQuery prefix) || prefix.getPrefix().text().length() < LETTERS) {
                return null;
            }
            return QueryTree.term(new Term(prefix.getField(), prefix.getPrefix().text().substring(0, LETTERS) + "*"), weightor);
        }

        @Override
        public TokenStream wrapTermStream(String field, TokenStream words) {
            return new TokenFilter(words) {
                private final CharTermAttribute term = addAttribute(CharTermAttribute.class);
                private String pending;

                @Override
                public boolean incrementToken() throws IOException {
                    if (pending != null) {
                        term.setEmpty().append(pending);
                        pending = null;
                        return true;
                    }
                    if (!input.incrementToken()) {
                        return false;
                    }
                    pending = term.length() < LETTERS ? null : term.subSequence(0, LETTERS) + "*";
                    return true;
                }
            };
        }
    }

    private final List<MonitorQuery> queries = new ArrayList<>();
    private final List<String> records;
    private final Map<String, Monitor> monitors = new HashMap<>();

    private LuceneMonitor(Path searches, Path documents) throws IOException {
        for (String line : Files.readAllLines(searches)) {
            queries.add(new MonitorQuery(Integer.toString(queries.size()), query(List.of(line.split("\t")).iterator())));
        }
        records = Files.readAllLines(documents);
    }

    private static Query query(Iterator<String> items) {
        String operator = items.next();
        return switch (operator) {
            case "term" -> term(items.next(), items.next().split(" "));
            case "near" -> {
                String field = items.next();
                int distance = Integer.parseInt(items.next());
                SpanQuery one = span(field, items.next().split(" "));
                SpanQuery other = span(field, items.next().split(" "));
                yield new SpanNearQuery(new SpanQuery[] {one, other}, distance, true);
            }
            case "everything" -> new MatchAllDocsQuery();
            case "boolean" -> {
                var builder = new BooleanQuery.Builder();
                for (int left = Integer.parseInt(items.next()); left > 0; left--) {
                    Occur occur = Occur.valueOf(items.next());
                    builder.add(query(items), occur);
                }
                yield builder.build();
            }
            default -> throw new IllegalArgumentException(operator);
        };
    }

    private static boolean isPattern(String word) {
        return word.endsWith("*") || word.contains("?");
    }

    private static MultiTermQuery pattern(String field, String word) {
        return word.contains("?")
                ? new WildcardQuery(new Term(field, word))
                : new PrefixQuery(new Term(field, word.substring(0, word.length() - 1)), MultiTermQuery.CONSTANT_SCORE_REWRITE);
    }

    private static Query term(String field, String[] words) {
        if (words.length == 1) {
            return isPattern(words[0]) ? pattern(field, words[0]) : new TermQuery(new Term(field, words[0]));
        }
        return Stream.of(words).anyMatch(LuceneMonitor::isPattern) ? span(field, words) : new PhraseQuery(field, words);
    }

    private static SpanQuery span(String field, String[] words) {
        SpanQuery[] spans = Stream.of(words)
                .map(word -> isPattern(word)
                        ? new SpanMultiTermQueryWrapper<>(pattern(field, word))
                        : new SpanTermQuery(new Term(field, word)))
                .toArray(SpanQuery[]::new);
        return spans.length == 1 ? spans[0] : new SpanNearQuery(spans, 0, true);
    }

    private Document[] documents(int count, boolean hasOffsets) {
        var type = new FieldType(TextField.TYPE_NOT_STORED);
        type.setOmitNorms(true);
        if (hasOffsets) {
            type.setIndexOptions(IndexOptions.DOCS_AND_FREQS_AND_POSITIONS_AND_OFFSETS);
        }
        return records.stream().limit(count).map(line -> {
            var document = new Document();
            for (var items = List.of(line.split("\t")).iterator(); items.hasNext(); ) {
                document.add(new Field(items.next(), items.next(), type));
            }
            return document;
        }).toArray(Document[]::new);
    }

    /** Prefers the terms that few documents have, as if their frequencies were known beforehand. */
    private TermWeightor rarity() {
        Map<String, Integer> counts = new HashMap<>();
        for (String record : records) {
            for (String word : record.toLowerCase(Locale.ROOT).split("[^a-z0-9]+")) {
                counts.merge(word, 1, Integer::sum);
                if (word.length() >= Prefixes.LETTERS) {
                    counts.merge(word.substring(0, Prefixes.LETTERS) + "*", 1, Integer::sum);
                }
            }
        }
        return term -> 1.0 / (1 + counts.getOrDefault(term.text(), 0));
    }

    private Monitor monitor(int passes, boolean decomposes) throws IOException {
        String key = passes + " " + decomposes;
        if (!monitors.containsKey(key)) {
            List<CustomQueryHandler> handlers = List.of(new Prefixes());
            Presearcher presearcher = switch (passes) {
                case 0 -> Presearcher.NO_FILTERING;
                case 1 -> new TermFilteredPresearcher(rarity(), handlers, Set.of());
                default -> new MultipassTermFilteredPresearcher(passes, 0, rarity(), handlers, Set.of());
            };
            var configuration = new MonitorConfiguration();
            if (!decomposes) {
                configuration.setQueryDecomposer(new QueryDecomposer() {
                    @Override
                    public Set<Query> decompose(Query query) {
                        return Set.of(query);
                    }
                });
            }
            var monitor = new Monitor(ANALYZER, presearcher, configuration);
            monitor.register(queries);
            monitors.put(key, monitor);
        }
        return monitors.get(key);
    }

    private static List<MultiMatchingQueries<?>> match(
            Monitor monitor, MatcherFactory<?> matcher, Document[] documents, int batch) throws IOException {
        List<MultiMatchingQueries<?>> results = new ArrayList<>();
        for (int start = 0; start < documents.length; start += batch) {
            var result = monitor.match(Arrays.copyOfRange(documents, start, Math.min(start + batch, documents.length)), matcher);
            if (!result.getErrors().isEmpty()) {
                throw new IllegalStateException(result.getErrors().values().iterator().next());
            }
            results.add(result);
        }
        return results;
    }

    private Object answer(Scanner request) throws IOException {
        Monitor monitor = monitor(request.nextInt(), request.nextBoolean());
        boolean highlights = request.nextBoolean();
        MatcherFactory<?> matcher = highlights ? HighlightsMatch.MATCHER : QueryMatch.SIMPLE_MATCHER;
        int batch = request.nextInt();
        Document[] documents = documents(request.nextInt(), highlights);
        if (!request.hasNextInt()) {
            List<List<String>> answers = new ArrayList<>();
            for (var result : match(monitor, matcher, documents, batch)) {
                for (int at = 0; at < result.getBatchSize(); at++) {
                    answers.add(result.getMatches(at).stream().map(QueryMatch::getQueryId).toList());
                }
            }
            return answers;
        }
        // The time of this thread alone: garbage collection and compilation are not charged.
        var threads = ManagementFactory.getThreadMXBean();
        var compiler = ManagementFactory.getCompilationMXBean();
        long compiledMs = compiler.getTotalCompilationTime();
        long began = threads.getCurrentThreadCpuTime();
        for (int left = request.nextInt(); left > 0; left--) {
            match(monitor, matcher, documents, batch);
        }
        return List.of((threads.getCurrentThreadCpuTime() - began) / 1e9, (compiler.getTotalCompilationTime() - compiledMs) / 1e3);
    }

    public static void main(String[] arguments) throws IOException {
        IndexSearcher.setMaxClauseCount(Integer.MAX_VALUE);
        var lucene = new LuceneMonitor(Path.of(arguments[0]), Path.of(arguments[1]));
        var requests = new BufferedReader(new InputStreamReader(System.in));
        try {
            for (String line; (line = requests.readLine()) != null; ) {
                System.out.println(lucene.answer(new Scanner(line)));
            }
        } finally {
            for (Monitor monitor : lucene.monitors.values()) {
                monitor.close();
            }
        }
    }
}
