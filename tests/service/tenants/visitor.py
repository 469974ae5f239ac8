"""A browser without JavaScript, on a service with tenants."""

import html
import re


def text_of(response, element=None):
    """The visible text of a page, or of the element with an id."""
    text = response.text if element is None else re.search(f'id="{element}">([^<]*)', response.text)[1]
    return " ".join(html.unescape(re.sub("<[^>]*>", "", text)).split())


class Visitor:
    """Has a cookie of its own, and follows redirects."""

    def __init__(self, site, key=None):
        self.client, self.cookie = site.client, ""
        if key is not None:
            assert self.post("/sign-in", key=key).status_code == 200

    def send(self, method, path, form=None, *, follows=True, **headers):
        own = {"Authorization": "", "Accept": "text/html", "Cookie": f"sardonyx={self.cookie}"}
        own |= {"Sec-Fetch-Site": headers.pop("site", "same-origin")}
        response = self.client.request(method, path, data=form, headers=own | headers, follow_redirects=False)
        self.client.cookies.clear()
        if found := re.match(r'sardonyx="?([\w-]*)', response.headers.get("set-cookie", "")):
            self.cookie = found[1]
        return self.get(response.headers["location"]) if follows and response.status_code == 303 else response

    def get(self, path):
        return self.send("GET", path)

    def post(self, path, **form):
        return self.send("POST", path, form)

    def read(self, path):
        response = self.get(path)
        assert response.status_code == 200, text_of(response)
        return text_of(response)
