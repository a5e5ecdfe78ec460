"""Invented news articles with URLs, and the forms in which a publisher pastes them."""

from __future__ import annotations

import json

HEADLINE = "Harbour town votes to keep its last ferry"
URL = "https://www.coast-gazette.example/news/2026/last-ferry"
_FIRST = (
    "The council of Marlow Sands voted on Tuesday night to keep the town's last ferry running for five more years, "
    "after a meeting that filled the school hall and lasted until well past midnight. The crossing loses money every "
    "winter - about forty pounds for each passenger."
)
_SECOND = (
    "\"We aren't paying for a boat, we're paying for a road that happens to float,\" the harbour master told the "
    "meeting. She said that nurses, pupils and the island's only baker would otherwise face a drive of ninety minutes "
    "around the estuary, twice a day."
)
_THIRD = (
    "Opponents wanted the money spent on the sea wall, which was breached in two places during the spring tides. "
    "A final decision on a replacement vessel, probably an electric one, is expected before the fishing fleet returns "
    "in the first week of October."
)
PARAGRAPHS = (_FIRST, _SECOND, _THIRD)
ARTICLE = "\n\n".join(PARAGRAPHS)
TYPESET = (
    ARTICLE.replace('"We', "\u201cWe")
    .replace('," ', ",\u201d ")
    .replace("'", "\u2019")
    .replace("\n\n", "\r\n")
    .replace(" - ", "\u2009\u2014\u2009")
    .replace("fi", "\ufb01")
    .replace("replacement", "replace\u00adment")
)
STOCK_PHRASES = (
    "did not immediately respond to a request for comment on the matter",
    "spoke on condition of anonymity because they were not authorised to speak",
    "it was not immediately clear how many people had been affected by the",
)
JAPANESE = (
    "港町の議会は火曜日の夜、最後の渡し船をあと五年間運航することを決めた。会場の体育館は住民で埋まり、議論は深夜まで続いた。"
    "渡し船は冬になるたびに赤字を出しているが、看護師や生徒にとっては欠かせない交通手段であり、廃止されれば毎日長い回り道を強いられる。"
)
UNRELATED = (
    "A bakery in the old quarter closed without warning on Monday, leaving wedding orders unfilled. Its landlord "
    f"{STOCK_PHRASES[0]}. Two former apprentices, who {STOCK_PHRASES[1]}, blamed the price of butter and a broken "
    f"oven, and {STOCK_PHRASES[2]} closure. Neighbours have started a collection for the staff, and a rival has "
    "offered to bake the missing cakes at cost."
)
ROWS = (
    {"url": URL, "title": HEADLINE, "text": ARTICLE},
    {
        "url": "http://wire.example/story?id=7",
        "title": "Wire",
        "text": f"The minister {'. '.join(STOCK_PHRASES)} cuts.",
    },
    {
        "url": "https://例え.example/記事/渡し船",
        "title": "渡し船",
        "text": f"{JAPANESE}新しい船は秋までに決まる見通しだ。",
    },
)
JSONL = "".join(json.dumps(row) + "\n" for row in ROWS)
