"""Filters in `xpath` and `xpath3`."""

from tests.support.generators.composed.conditions import Conditions


class Filters(Conditions):
    def query(self) -> str:
        forms = ["record"] * 5 + ["stacked", "header", "two", "total", "total", "all", "position", "union"]
        lines = self.pick("/order/line", "/order/line", "//line")
        match self.pick(*forms, *["quantifier", "quantifier", "let", "if"] * self.is_typed):
            case "stacked":
                return f"{lines}[{']['.join(self.conjuncts('never'))}]/code".replace("~", "")
            case "header":
                return f"/order[country = {self.expand('#country')}]/line[{self.condition('never')}]"
            case "two":
                return f"/order[line[{self.condition('often', most=2)}] and line[{self.condition('never', most=2)}]]"
            case "total":
                chosen = f"line[{self.condition('often', most=2)}]"
                return f"/order[{self.total(chosen, 'never')}]"
            case "all":
                return f"/order[not(line[not({self.condition('never', most=2)})])]"
            case "position":
                position = self.expand(self.pick("1", "last()", "position() <= #length"))
                return f"{lines}[{self.condition('often', most=1)}][{position}][{self.condition('never', most=2)}]"
            case "union":
                return " | ".join(f"{lines}[{self.condition('never', most=2)}]" for _ in range(2))
            case "quantifier":
                return f"{self.pick('some', 'some', 'every')} $l in {lines} satisfies {self.condition('never', '$l')}"
            case "let":
                chosen = f"{lines}[{self.condition('often', most=2)}]"
                return f"let $all := {chosen} return {self.total('$all', 'often')} and {self.total('$all', 'never')}"
            case "if":
                first, second = (self.condition("never", most=2) for _ in range(2))
                return f"{lines}[if ({self.condition('often', most=1)}) then {first} else {second}]"
        return f"{lines}[{self.condition('never')}]"
