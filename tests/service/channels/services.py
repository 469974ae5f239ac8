"""The URLs and limits of messaging services, and sending to them."""

from __future__ import annotations

from sardonyx.service.connectors.apprise.channel import Channel
from sardonyx.service.contracts import ChannelSettings

DISCORD = f"discord://{'1' * 18}/{'a' * 64}"
TELEGRAM = "tgram://123456789:abcdefg_hijklmnop/100"
SLACK = "slack://T0000/B0000/token"


def utf8(text):
    return len(text.encode())


def utf16(text):
    return len(text.encode("utf-16-le")) // 2


# The URL, the service's unit, and its limit for the longest field of a request.
SERVICES = {
    "Bark": ("bark://push.example.org/key", utf8, 4000),
    "ClickSend": ("clicksend://user:pass@12025550123", utf8, 160),
    "DingTalk": ("dingtalk://abcdefgh/", utf8, 20_000),
    "Discord": (DISCORD, utf16, 2000),
    "Discord with a mention": (f"{DISCORD}?ping=@everyone,<@123456789012345678>", utf16, 2000),
    "Discord embed": (f"{DISCORD}?format=markdown", utf16, 4096),
    "Flock": (f"flock://{'t' * 24}", utf8, 32_768),
    "Google Chat": ("gchat://space/key/token", utf8, 4000),
    "Gotify": ("gotify://push.example.org/token", utf8, 32_768),
    "GroupMe": (f"groupme://{'a' * 26}", utf8, 1000),
    "Line": ("line://token/target", utf16, 5000),
    "Mailgun": ("mailgun://alerts@example.org/key/ana@example.org", utf8, 32_768),
    "Mastodon": ("mastodon://token@social.example.org", utf16, 500),
    "Mattermost": ("mmost://chat.example.org/3ccdd113474722377935511fc85d3dd4", utf16, 4000),
    "Misskey": ("misskey://token@social.example.org", utf16, 512),
    "Nextcloud Talk": ("nctalk://user:pass@cloud.example.org/room", utf8, 32_000),
    "Notifico": (f"notifico://1234/{'a' * 24}", utf8, 512),
    "ntfy": ("ntfy://push.example.org/topic?mode=private", utf8, 4096),
    "Pushover": (f"pover://{'u' * 30}@{'a' * 30}", len, 1024),
    "Pushover HTML": (f"pover://{'u' * 30}@{'a' * 30}?format=html", len, 1024),
    "Rocket.Chat": ("rocket://web/token@chat.example.org", utf16, 1000),
    "Ryver": (f"ryver://acme/{'a' * 15}?mode=slack", utf8, 1000),
    "Signal": ("signal://signal.example.org/+12025550123/+12025550124", utf8, 32_768),
    "Slack": (SLACK, utf8, 8000),
    "Slack blocks": (f"{SLACK}?blocks=yes", len, 3000),
    "Slack Markdown": (f"{SLACK}?format=markdown", utf8, 8000),
    "Teams": ("workflow://flow.example.org:443/workflow1e/signature", utf8, 1000),
    "Telegram": (TELEGRAM, utf16, 4096),
    "Telegram Markdown": (f"{TELEGRAM}?format=markdown&mdv=v2", utf16, 4096),
    "Twilio": (f"twilio://AC{'a' * 32}:{'b' * 32}@12025550123/12025550124", utf8, 160),
    "Webex": (f"wxteams://{'a' * 80}", utf8, 1000),
    "WeCom": ("wecombot://key", utf8, 2048),
    "Zulip": (f"zulip://bot@acme/{'a' * 32}", len, 10_000),
}

NTFY = "ntfy://push.example.org/{recipient}?mode=private"


def channel(url, **settings):
    return Channel("c", ChannelSettings(url=url, **settings))


async def send(through, recipient="100", **options):
    return await through.send(recipient if through.takes_recipient else None, "Title", "Text", {}, **options)
