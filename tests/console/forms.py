"""The form of an alert, used through its HTTP routes."""

from lxml import html


class Form:
    """The page, and what a browser without JavaScript would send from it."""

    def __init__(self, user, path):
        self.user = user
        self._take(user.ask("GET", path))

    def _take(self, response):
        self.status, self.page = response.status_code, html.fromstring(response.text)
        self.values = {}
        for form in self.page.xpath("//form[@id = 'alert']"):
            for name, value in form.form_values():
                self.values.setdefault(name, []).append(value)
        return self

    def send(self, *rows, **changes):
        columns = dict(zip(("path", "test", "value"), map(list, zip(*rows, strict=True)), strict=True)) if rows else {}
        return self._take(self.user.ask("POST", "/alerts/new", data=self.values | columns | changes))

    def save(self, *rows, **changes):
        self.send(*rows, **changes, do="save")
        assert self.status == 200, self.text("*[@role = 'alert']")

    def text(self, step="*[@class = 'preview']"):
        return " ".join(self.page.xpath(f"string(//{step})").split())

    @property
    def query(self):
        return self.page.xpath("string(//*[@id = 'made'])")
