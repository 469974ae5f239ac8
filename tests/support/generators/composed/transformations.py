"""Transformations: a pipeline of optional clauses, of which any one may be the clause that rejects everything."""

from tests.support.generators.composed.conditions import Conditions, Truth
from tests.support.generators.composed.slots import MARKER


class Transformations(Conditions):
    def query(self) -> str:
        body = self.summary() if self.chance(20) else self.pipeline()
        if self.chance(10):
            body = f"if (/order/country != {self.expand('#country')}) then ({body}) else ()"
        prolog = self.pick(*[""] * 8, 'xquery version "3.1"; ', "declare default order empty greatest; ")
        if self.chance(25):
            for number in dict.fromkeys(MARKER.findall(body)):
                if self.chance(70):
                    prolog += f"declare variable $my{number} {self.pick('', '', 'external ')}:= «{number}»; "
                    body = body.replace(f"«{number}»", f"$my{number}")
        return prolog + body

    def value(self, kind: str) -> str:
        return self.term(kind).replace("~", "$l/")

    def constructor(self, label: str, content: str) -> str:
        return self.pick(
            f'<hit of="{{{label}}}">{{{content}}}</hit>',
            f"<hit><of>{{{label}}}</of><value>{{{content}}}</value></hit>",
            f"element hit {{attribute of {{{label}}}, text {{{content}}}}}",
            f"element {{name(/*)}} {{{content}}}",
            f"({content})",
        )

    def order(self, key: str) -> str:
        return f"{self.pick('', '', 'stable ')}order by {key}{self.pick('', ' descending', ' ascending empty least')}"

    def summary(self) -> str:
        """One result for the whole document."""
        truth: Truth = self.pick("never", "often", "often")
        if self.chance(50):
            chosen = f"/order/line[{self.condition(truth, most=2)}]"
        else:
            chosen = f"(for $l in /order/line where {self.condition(truth, '$l', 2)} return $l)"
        if truth == "never":
            test = self.pick("exists($all)", "$all", "count($all) > 0")
        elif self.chance(35):
            test = f"$all and ({self.pick('some', 'every')} $l in $all satisfies {self.condition('never', '$l', 1)})"
        else:
            test = self.total("$all", "never")
        result = self.constructor("count($all)", f"for $l in $all return <row>{{{self.value('number')}}}</row>")
        ending = self.pick(f"where {test} return {result}", f"return if ({test}) then {result} else ()")
        return self.pick(*[f"let $all := {chosen} {ending}"] * 2, f"for $o in /order let $all := {chosen} {ending}")

    def pipeline(self) -> str:
        """A result for each line or group."""
        deciding = self.pick("path", "where", "where", "where", "let", "let", "group", "group", "group", "return")

        def truth(clause: str) -> Truth:
            return "never" if clause == deciding else "often"

        source = self.pick("/order/line", "/order/line", "//line", "$doc/order/line")
        if deciding == "path" or self.chance(20):
            source += f"[{self.condition(truth('path'), most=2)}]"
        if self.chance(10):
            ranked = f"for $l in {source} order by number({self.value('number')}) descending return $l"
            source = f"subsequence({ranked}, 1, {self.expand('#length')})"
        label = self.pick("$l/code", "$l/code", "$l/code", "$place")
        clauses, tests = [f"for $l {'at $place ' * (label == '$place')}in {source}"], []
        if deciding != "group" and self.chance(15):
            inner, test = self.pick(("$l/tag", "$m != #tag"), ("/order/line", "$m/cat = $l/cat and $m >> $l"))
            clauses.append(f"for $m in {inner}")
            tests.append(self.expand(test))
        content = self.pick("$l", "$l/title, $l/price", self.value("number"), f"string({self.value('string')})")
        if deciding == "let" or self.chance(20):
            term, content = self.term("number", self.pick(1, 2)), "$value"
            clauses.append(f"let $value := {term.replace('~', '$l/')}")
            tests.append(self.threshold("$value", self.numbers("number", term), truth("let")))
        if deciding == "where" or (self.feature and deciding != "return"):
            tests.append(self.condition(truth("where"), "$l", 3 if deciding == "where" else 1))
        self.random.shuffle(tests)
        if tests:
            clauses.append("where " + self.pick(" and ", " and ", " where ").join(tests))
        if deciding == "group" or (deciding != "return" and self.chance(15)):
            clauses, label, content = self.grouped(clauses, truth("group")), "$key", "$total"
        if self.chance(35):
            clauses.append(self.order("$total" if label == "$key" else self.value(self.pick("number", "date"))))
        result = self.constructor(label, content)
        if deciding == "return":
            result = f"if ({self.condition('never', '$l', 2)}) then {result} else ()"
            if self.chance(50):
                other = f"$l[{self.condition('never', most=1)}]/code"
                result = f"switch ($l/@status) case 'open' return {result} case 'held' return {other} default return ()"
        body = f"{' '.join(clauses)} return {result}"
        return f"({body})[position() <= {self.expand('#length')}]" if self.chance(10) else body

    def grouped(self, clauses: list[str], truth: Truth) -> list[str]:
        """The clauses, followed by those that bind `$key` and `$total` for each group, and test the total."""
        if self.chance(25):
            chosen = f"let $all := ({' '.join(clauses)} return $l)"
            clauses = [chosen, "for $key in distinct-values($all/cat) let $l := $all[cat = $key]"]
        else:
            key = self.pick("$l/cat", "$l/cat", "$l/cat, $status := $l/@status", self.value("string"))
            clauses = [*clauses, f"group by $key := {key}"]
        total, values = self.aggregate("$l", truth)
        test = self.threshold(self.pick("$total", total), values, truth)
        if self.chance(25):
            test += f" and {self.total('$l', 'often')}"
        return [*clauses, f"let $total := {total}", f"where {test}"]
