// Prints what RE2/J says of a seeded corpus of patterns, as JSON lines: first the names, then for
// each pattern [pattern, verdict]. The verdict is null if the pattern is invalid, otherwise one
// digit for each name: 1 if the whole name matches.
//
//   java -cp re2j-1.8.jar Verdicts.java [seed] [count] | gzip -9n > verdicts.jsonl.gz

import com.google.re2j.Pattern;
import com.google.re2j.PatternSyntaxException;
import java.util.*;
import java.util.stream.*;

public class Verdicts {
    static final String[] NAMES = {
        "", "a", "b", "c", "A", "B", "k", "K", "s", "z", "0", "1", "7", "_", "-", ".", " ", "\n", "\t",
        "\u000b", "[", "]", "{", "}", "^", "&", "\\", ":", "<", "aa", "ab", "ba", "Ab", "aB", "bb", "a1", "a-", "a.",
        "a{", "a]", "aaa", "aab", "aba", "abb", "abab", "aaaa", "a-b", "a.b", "a b", "a_b", "a\nb", "a\n", "\na",
        "<a>", "a{,2}", "a{01}", "x{tenant}", "orders.eu", "orders.a-b", "orders_1", "Orders-2", "\u00e9", "\u00c9",
        "a\u00e9", "\u00df", "\u03b1", "\u03a3", "\u03c2", "\u0416", "\u4e2d", "\u0967", "\u00a0", "\u212a", "\u017f",
        "\u0301", "\ue000", "\ud83d\ude01",
    };

    static final String[] WRITTEN = {
        "orders\\.[\\w-.]+", "orders[\\w-_.]+", "[\\d-z]+", "orders\\.[\\w.-]+", "[a-zA-Z0-9-_.]+", "x{tenant}",
        "orders\\..*|{env}\\..*", "a{,2}", "a{01}", "[a-z&&[^b]]+", "[a-z--.]+", "[ab&&b]", "[^[]+", "[[a]", "\\141",
        "\\101", "\\<a\\>", "a{1000}|a", "a{1001}|a", "a{2,1}", "a{999999999999999999999}", "(?x) a", "a**", "a++",
        "a*?", "a*??", "(?!b).*", "(?<=a)b", "(a)\\1", "(?P<n>a)(?P<n>b)", "(?P=n)", "\\Z", "\\C", "\\G", "\\h", "\\e",
        "\\u0061", "a(?i)*", "a*(?i)*", "ab\\Q\\E*", "a{*", "{{2}", "[[:]", "[[:a]", "[]a]", "[^]a]", "[]", "[a-]",
        "\\x{110000}", "\\x{+61}", "\\x+6", "\\x{d800}", "\\x{0000000061}", "\\p{greek}", "\\p{IsGreek}", "\\p{Letter}",
        "\\p{Cn}", "\\p{LC}", "\\p{Adlam}", "\\p{}", "\\p{^}", "(?i)\\p{Any}\\p{Any}", "(?)a", "(?-)a", "(?i-)a",
        "(?--i)a", "(?i-i)a", "(a{30}){30}|b", "(?i:a)b|ac", "a|(?i)b|c", "(?i)(?-i:a)b", "(?i)\\p{Ll}", "(?i)\\P{Lu}",
    };

    static final String[] ATOMS = {
        "a", "a", "a", "b", "b", "A", "k", "S", "1", "-", "_", " ", "\u00e9", "\u03c3", "\ud83d\ude01", ".", ".", "\\.", "\\-",
        "\\w", "\\W", "\\d", "\\D", "\\s", "\\S", "\\b", "\\B", "^", "$", "\\A", "\\z", "\\n", "\\t", "\\v", "\\141", "\\12",
        "\\0", "\\x61", "\\x{3b1}", "\\pL", "\\PL", "\\p{Lu}", "\\P{Ll}", "\\p{^Greek}", "\\P{^Han}", "\\pN", "\\Qa.\\E",
        "\\\u00e9", "]", "}", "(?i)", "(?s)", "(?m)", "(?-i)", "(?U)",
    };

    static final String[] CLASS_PARTS = {
        "a", "b", "A", "k", "a-c", "A-Z", "0-9", "-", ".", "_", "^", "[", "&&", "--", "~~", ":", "\\]", "\\\\", "\\w", "\\W",
        "\\d", "\\S", "\\n", "\\141", "\\x41-\\x5a", "[:alpha:]", "[:^lower:]", "[:punct:]", "[:space:]", "\\pL",
        "\\P{Lu}", "\u00e0-\u00ff", "\u03c3",
    };

    static final String[] REPEATS = {"*", "+", "?", "*?", "+?", "??", "{0}", "{1}", "{2}", "{0,}", "{2,}", "{0,2}", "{1,3}?"};
    static final String[] OPENINGS = {"(", "(", "(?:", "(?i:", "(?sm:", "(?-i:", "(?P<n>", "(?<m1>"};
    static final String NOISE = "ab01789()[]{}*+?|\\\\^$.,-:<>PpQExi&";

    static Random random;

    static String any(String[] choices) {
        return choices[random.nextInt(choices.length)];
    }

    static String expression(int depth) {
        StringBuilder out = new StringBuilder();
        for (int n = 1 + random.nextInt(3); n > 0; n--) {
            int kind = random.nextInt(10);
            if (kind < 2 && depth > 0) {
                out.append(any(OPENINGS)).append(expression(depth - 1)).append(')');
            } else if (kind < 4) {
                out.append(random.nextInt(3) == 0 ? "[^" : "[");
                for (int parts = 1 + random.nextInt(3); parts > 0; parts--) out.append(any(CLASS_PARTS));
                out.append(']');
            } else {
                out.append(any(ATOMS));
            }
            if (random.nextInt(5) < 2) out.append(any(REPEATS));
            if (random.nextInt(6) == 0) out.append('|');
        }
        return out.toString();
    }

    static String withNoise(String pattern, int insertions) {
        StringBuilder out = new StringBuilder(pattern);
        for (; insertions > 0; insertions--) {
            int at = out.offsetByCodePoints(0, random.nextInt(out.codePointCount(0, out.length()) + 1));
            out.insert(at, NOISE.charAt(random.nextInt(NOISE.length())));
        }
        return out.toString();
    }

    static String json(String text) {
        return text.chars()
            .mapToObj(c -> c < 32 || c > 126 ? String.format("\\u%04x", c) : c == '"' || c == '\\' ? "\\" + (char) c : "" + (char) c)
            .collect(Collectors.joining("", "\"", "\""));
    }

    static String verdict(String pattern) {
        try {
            Pattern compiled = Pattern.compile(pattern);
            return json(Stream.of(NAMES).map(name -> compiled.matches(name) ? "1" : "0").collect(Collectors.joining()));
        } catch (PatternSyntaxException invalid) {
            return "null";
        }
    }

    public static void main(String[] arguments) throws Exception {
        random = new Random(arguments.length > 0 ? Long.parseLong(arguments[0]) : 1);
        int count = arguments.length > 1 ? Integer.parseInt(arguments[1]) : 3000;
        Set<String> patterns = new LinkedHashSet<>(List.of(WRITTEN));
        for (String table : List.of("CATEGORIES", "SCRIPTS")) {
            var field = Class.forName("com.google.re2j.UnicodeTables").getDeclaredField(table);
            field.setAccessible(true);
            for (Object name : new TreeSet<>(((Map<?, ?>) field.get(null)).keySet())) patterns.add("\\p{" + name + "}");
        }
        for (String name : "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit".split(" ")) {
            patterns.add("[[:" + name + ":]]");
        }
        while (patterns.size() < count) {
            int kind = random.nextInt(4);
            patterns.add(kind == 0 ? withNoise("", 1 + random.nextInt(6)) : withNoise(expression(2), kind == 1 ? 1 : 0));
        }
        System.out.println(Stream.of(NAMES).map(Verdicts::json).collect(Collectors.joining(",", "[", "]")));
        for (String pattern : patterns) System.out.println("[" + json(pattern) + "," + verdict(pattern) + "]");
    }
}
