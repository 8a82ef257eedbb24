"""Ranked full-text search of the manual, using SQLite FTS5 with BM25 and the Porter stemmer.

A question becomes a list of clauses, whose scores add up. A clause holds alternative phrases, such as a word and its
synonyms, and only its best match counts. Embeddings are not used, because they would add 130 MB of dependencies.

Users rarely ask in the manual's words, so each section is also indexed with the needs that it answers, from
`manual_needs.toml` (document expansion). They are never shown.

A term is what a list item or table row defines, such as a key or glossary entry. FTS5 ignores case and punctuation, so
it cannot tell `k` from `K`. To match exactly, the index and the query both contain such names as a single token, made
by `_encode_exact_name`.
"""

import posixpath
import re
import sqlite3
import threading
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from difflib import get_close_matches
from functools import cache
from itertools import pairwise
from math import log
from pathlib import Path
from typing import NamedTuple

from msgspec import Struct

from console.util.input import caps, toml_text

from .key_names import KEYS_PAGE, find_named_keys
from .manual_pages import ManualSection, load_pages, split_lines, split_sections
from .wording import STOP_WORDS, Question, load_word_groups

MANUAL_WORDS_FILE = Path(__file__).with_name("manual_words.toml")
MANUAL_NEEDS_FILE = Path(__file__).with_name("manual_needs.toml")
MAX_SECTIONS = 3
MAX_WORDS = 40  # maximum question words to search for
CONTENTS_PAGES = ("docs/index.md", "docs/internals/index.md")
DEVELOPER_DIRECTORIES = ("docs/internals/", "docs/facts/")
FAULTS_PAGE = "docs/reference/faults.md"
GLOSSARY_PAGE = "docs/reference/glossary.md"
# Score multipliers for the page groups in the tables of contents. The default is 1.
GROUP_WEIGHTS = {"Tasks": 1.25, "Extras": 0.8, "Evidence": 0.75}
DEVELOPER_WEIGHT = 0.75  # for every page in a developer directory, wherever it is listed
# `term` is what a list item or row defines. Only whole sections have `needs`.
COLUMN_WEIGHTS = {"page": 1.5, "heading": 4.0, "term": 3.0, "text": 1.0, "needs": 4.0}
EXCERPT_WEIGHTS = {**COLUMN_WEIGHTS, "page": 0.0, "heading": 0.0}  # excerpts are ranked by their own text only
MANUAL_ONLY_WEIGHTS = {**COLUMN_WEIGHTS, "needs": 0.0}
LINE_WEIGHT = 1.5  # weight of a section's best line, relative to the whole section
NEEDS_WEIGHT = 0.5  # weight of a section's needs alone, relative to the whole section
HEADING_BONUS = 1.0  # bonus if the question contains every heading word; less for a partial match
PLAIN_WEIGHT = 0.4  # for common English words, even if they are rare in the manual
SYNONYM_WEIGHT = 0.9  # maximum weight; lower for large synonym groups
PHRASE_WEIGHT = 0.3  # extra weight for two adjacent words
NAME_WEIGHT = 1.0  # for a fault, key or glossary term named in the question
MAX_TERM_QUESTION_WORDS = 2  # longer questions are not treated as glossary lookups
MIN_LINE_SHARE = 0.5  # other lines must reach this fraction of the best line's score
MIN_SECTION_SHARE = 0.55  # other sections must reach this fraction of the best section's score
MAX_INTRODUCTION_LENGTH = 400  # characters
MIN_SPELLED_LENGTH = 5  # shorter words are not spell-corrected
MIN_SPELLING_SIMILARITY = 0.85
_WORD_PATTERN = re.compile(r"[^\W_]+")
_WORD_ENDINGS = ("s", "d", "ed", "led", "ing", "ly")
# The term at the start of a line, in bold, as code or plain, followed by a colon.
_TERM_PATTERN = re.compile(r"(?:\*\*(.+?)\*\*|`([^`]+)`|(\w[\w -]{0,30})):")
_LISTED_KEY = re.compile(r"`([^`]+)` \(`")  # one of several keys on a line, each followed by its action name
_PAGE_LINK = re.compile(r"\[([^\]]+)\]\(([\w./-]+\.md)\)")
_COMPONENT_PATTERN = re.compile(r"\b(tikv|pd)-?\d+\b")
_FILLER_WORDS = STOP_WORDS | {"between", "difference", "meaning", "define", "let", "tool", "exactly", "actually"}
PLAIN_WORDS = frozenset((
    "make", "run", "put", "find", "see", "use", "give", "take", "work", "look", "know", "keep", "come", "try", "call",
    "say", "ask", "new", "old", "own", "next", "good", "bad", "same", "other", "all", "each", "people", "someone",
    "right", "done", "day", "today", "team", "says", "said", "gives", "given", "looking", "looks", "getting", "keeps",
    "worried", "worry", "sure", "chance", "middle", "whole", "far", "able", "help", "thanks", "trying", "using",
    "already", "again", "ever", "even", "every", "few", "lot", "bit", "quite", "rather", "else", "both", "such", "too",
    "over", "around", "through", "behind", "next", "last", "first", "time", "real", "best", "better", "easy", "hard",
    "someone", "anyone", "everything", "nothing", "doesn", "isn", "don", "didn", "won", "aren", "console", "chaos",
    "program", "system", "whether", "while", "after", "before", "without", "instead", "might", "must", "only", "two",
))  # fmt: skip

Clause = Mapping[str, float]  # equivalent phrases and their weights


class _IndexedSection(NamedTuple):
    section: ManualSection
    lines: tuple[str, ...]


class FoundSection(Struct, frozen=True):
    section: ManualSection
    lines: tuple[str, ...]
    line_scores: tuple[float, ...]
    needs: str  # search text, not for display

    def choose_lines(self, max_length: int, min_share: float = MIN_LINE_SHARE) -> list[str]:
        """Return the best line and other good lines that fit in `max_length` characters, in page order."""
        if sum(map(len, self.lines)) <= max_length:
            return list(self.lines)

        best, *others = sorted(range(len(self.lines)), key=lambda n: -self.line_scores[n])
        min_score = min_share * self.line_scores[best]
        chosen = [best]
        length = len(self.lines[best])
        for number in others:
            length += len(self.lines[number])
            if length > max_length or self.line_scores[number] < min_score:
                break
            chosen.append(number)
        return [self.lines[number] for number in sorted(chosen)]


class ManualIndex:
    """An in-memory search index of the manual's sections and lines.

    A section's score combines its full text with its best line, so that a single row in a long table can match. Its
    needs are also scored alone, because BM25 discounts every column of a long section.

    Args:
        pages: Markdown text by path.
        needs: The needs that each section answers, by page and heading.
    """

    def __init__(self, pages: Mapping[str, str], needs: Mapping[str, Mapping[str, str]]) -> None:
        self._page_weights, descriptions = _read_contents(pages)
        self._sections = _list_indexed_sections(pages)
        self._needs = [needs.get(section.page, {}).get(section.heading, "") for section, _ in self._sections]
        self._section_of_line: list[int] = []  # the section index for each row of the `lines` table
        for number, (_, lines) in enumerate(self._sections):
            self._section_of_line += [number] * len(lines)
        self._vocabulary: set[str] = set()
        for text in pages.values():
            self._vocabulary.update(_WORD_PATTERN.findall(text.lower()))

        self._lock = threading.Lock()
        self._db = sqlite3.connect(":memory:", check_same_thread=False)
        section_rows = []
        line_rows = []
        for (section, lines), section_needs in zip(self._sections, self._needs, strict=True):
            page = f"{section.page_title} {descriptions.get(section.page, '')}"
            section_rows.append((page, section.heading, "", "\n".join(lines), section_needs))
            line_rows += [
                (section.page_title, section.heading, _build_term_column(section, line), line, "") for line in lines
            ]
        need_rows = [("", "", "", "", section_needs) for section_needs in self._needs]

        for table, rows in (("sections", section_rows), ("lines", line_rows), ("section_needs", need_rows)):
            self._db.execute(f"CREATE VIRTUAL TABLE {table} USING fts5({', '.join(COLUMN_WEIGHTS)}, tokenize=porter)")
            self._db.executemany(f"INSERT INTO {table} VALUES (?, ?, ?, ?, ?)", rows)  # noqa: S608 - the names are fixed

    def search(self, question: Question, limit: int = MAX_SECTIONS) -> list[FoundSection]:
        """Return the matching sections, best first. The result is empty for an off-topic question."""
        if self._is_off_topic(question):
            return []

        clauses = self._build_clauses(question)
        scores = self._score_sections(clauses)
        line_scores = self._score_rows("lines", clauses, EXCERPT_WEIGHTS)
        min_score = MIN_SECTION_SHARE * max(scores.values(), default=0.0)

        ranked = [number for number in sorted(scores, key=lambda n: -scores[n]) if scores[number] >= min_score]
        if ranked and self._is_short_introduction(ranked[0]):  # the procedure is in the next section
            ranked = list(dict.fromkeys([ranked[0], ranked[0] + 1, *ranked]))

        results = []
        for number in ranked[:limit]:
            section, lines = self._sections[number]
            first_row = self._section_of_line.index(number)
            excerpt_scores = tuple(line_scores.get(first_row + offset, 0) for offset in range(len(lines)))
            results.append(FoundSection(section, lines, excerpt_scores, self._needs[number]))
        return results

    def weigh_word(self, word: str) -> float:
        """Return a word's inverse document frequency, treating each line as a document."""
        return self._measure_rarity(len(self._match_phrase("lines", word)))

    def _is_short_introduction(self, number: int) -> bool:
        """Return whether a section is only the opening sentences of a page that has more sections."""
        section, lines = self._sections[number]
        if section.heading != section.page_title or sum(map(len, lines)) > MAX_INTRODUCTION_LENGTH:
            return False
        return number + 1 < len(self._sections) and self._sections[number + 1].section.page == section.page

    def _score_sections(self, clauses: Sequence[Clause]) -> dict[int, float]:
        """Return the score of each matching section, by section index."""
        text_scores = self._score_rows("sections", clauses, COLUMN_WEIGHTS)
        need_scores = self._score_rows("section_needs", clauses, COLUMN_WEIGHTS)
        best_line_scores = defaultdict[int, float](float)
        for row, score in self._score_rows("lines", clauses, COLUMN_WEIGHTS).items():
            number = self._section_of_line[row]
            best_line_scores[number] = max(best_line_scores[number], score)

        asked_words = set[str]()
        for clause in clauses:
            asked_words.update(map(_normalize_phrase, clause))

        scores = {}
        for number in sorted({*text_scores, *best_line_scores}):
            section = self._sections[number].section
            match_score = text_scores.get(number, 0.0) + LINE_WEIGHT * best_line_scores[number]
            match_score += NEEDS_WEIGHT * need_scores.get(number, 0.0)
            page_weight = self._page_weights.get(section.page, 1.0)
            heading_factor = 1 + HEADING_BONUS * _measure_heading_overlap(section.heading, asked_words) ** 2
            scores[number] = match_score * page_weight * heading_factor
        return scores

    def _is_off_topic(self, question: Question) -> bool:
        """Return whether most of the question's keywords are missing from the manual, ignoring typos.

        The needs contain many everyday words, so they count only if they supply every missing keyword.
        """
        known_count = 0
        missing_words = []
        for word in set(_split_question(question)) - _FILLER_WORDS - PLAIN_WORDS:
            is_in_manual = any(score for _, score in self._match_phrase("sections", word, MANUAL_ONLY_WEIGHTS))
            if is_in_manual or self._weigh_synonyms(word):
                known_count += 1
            elif self._correct_spelling(word) == word and not word.isdecimal():
                missing_words.append(word)

        if all(self._match_phrase("section_needs", word) for word in missing_words):
            return False
        return len(missing_words) > known_count

    def _build_clauses(self, question: Question) -> list[Clause]:
        """Return the clauses: words with their synonyms, adjacent word pairs, and named faults and keys."""
        words = [self._correct_spelling(word) for word in _split_question(question)]
        keywords = [word for word in dict.fromkeys(words) if word not in _FILLER_WORDS]

        clauses: list[Clause] = []
        for word in keywords:
            if word in PLAIN_WORDS:
                clauses.append({word: PLAIN_WEIGHT})
            else:
                clauses.append({**self._weigh_synonyms(word), word: 1.0})
        if not any(self._match_phrase("sections", word) for word in keywords):  # fall back to the filler words
            clauses += [{word: 1.0} for word in dict.fromkeys(words) if word in _FILLER_WORDS]

        for first, second in dict.fromkeys(pairwise(words)):
            if first in keywords and second in keywords:
                clauses.append({f"{first} {second}": PHRASE_WEIGHT})

        clauses += [{_encode_exact_name(name): NAME_WEIGHT} for name in _list_exact_names(question, keywords)]
        return clauses

    def _weigh_synonyms(self, word: str) -> dict[str, float]:
        """Return a word's synonyms with their search weights."""
        word_forms = {word, *(word.removesuffix(ending) for ending in _WORD_ENDINGS)}
        weights: dict[str, float] = {}
        for group in load_word_groups().values():
            if word_forms.intersection(group):
                for synonym, weight in self._weigh_group(group).items():
                    weights[synonym] = max(weights.get(synonym, 0.0), weight)

        for form in word_forms:
            for manual_word in _load_manual_words().get(form, ()):
                weights[manual_word] = SYNONYM_WEIGHT
        return weights

    def _weigh_group(self, group: Iterable[str]) -> dict[str, float]:
        """Return a search weight for each synonym in a group, omitting those that do not occur in the manual.

        BM25 favors rare words. Rare synonyms therefore get lower weights, so that no synonym scores higher than it
        would if all words in the group were counted as the same word.
        """
        rows_by_synonym = {synonym: self._find_line_rows(synonym) for synonym in group}
        group_rows = set[int]().union(*rows_by_synonym.values())
        group_rarity = self._measure_rarity(len(group_rows))
        weights = {}
        for synonym, rows in rows_by_synonym.items():
            if rows:
                weights[synonym] = SYNONYM_WEIGHT * group_rarity / self._measure_rarity(len(rows))
        return weights

    def _find_line_rows(self, phrase: str) -> set[int]:
        return {row for row, _ in self._match_phrase("lines", phrase)}

    def _measure_rarity(self, line_count: int) -> float:
        return log(1 + len(self._section_of_line) / (1 + line_count))

    def _correct_spelling(self, word: str) -> str:
        """Return the word if it is known, or else the closest spelling or longest prefix found in the manual."""
        known_words = (self._vocabulary, _FILLER_WORDS, _load_manual_words(), *load_word_groups().values())
        is_known = any(word in words for words in known_words)
        if is_known or len(word) < MIN_SPELLED_LENGTH or self._match_phrase("sections", word):
            return word

        candidates = [known for known in self._vocabulary if known[0] == word[0]]
        close_matches: list[str] = get_close_matches(word, candidates, 1, MIN_SPELLING_SIMILARITY)
        if close_matches:
            return close_matches[0]

        for length in range(len(word), MIN_SPELLED_LENGTH - 1, -1):
            if word[:length] in candidates:
                return word[:length]
        return word

    def _score_rows(self, table: str, clauses: Iterable[Clause], columns: Mapping[str, float]) -> dict[int, float]:
        """Sum the clause scores for each row, counting only the best phrase of each clause."""
        totals = defaultdict[int, float](float)
        for clause in clauses:
            best = defaultdict[int, float](float)
            for phrase, weight in clause.items():
                for row, score in self._match_phrase(table, phrase, columns):
                    best[row] = max(best[row], weight * score)
            for row, score in best.items():
                totals[row] += score
        return totals

    def _match_phrase(
        self, table: str, phrase: str, columns: Mapping[str, float] = COLUMN_WEIGHTS
    ) -> Sequence[tuple[int, float]]:
        """Return the zero-based index and BM25 score of each row that contains the phrase.

        Only quoted letters and digits are passed to FTS5, so a question is never parsed as query syntax.
        """
        weights = ", ".join(map(str, columns.values()))
        sql = f"SELECT rowid - 1, -bm25({table}, {weights}) FROM {table} WHERE {table} MATCH ?"  # noqa: S608
        words = " ".join(_WORD_PATTERN.findall(phrase))
        with self._lock:
            return self._db.execute(sql, (f'"{words}"',)).fetchall()


@cache
def load_manual_index() -> ManualIndex:
    """Build the index of the bundled manual on first use."""
    return ManualIndex(load_pages(), toml_text.decode_toml(MANUAL_NEEDS_FILE.read_bytes(), caps.SETTINGS_FILE))


@cache
def _load_manual_words() -> dict[str, list[str]]:
    """Return a mapping from everyday words to the words that the manual uses."""
    names_by_word = defaultdict[str, list[str]](list)
    for name, words in toml_text.decode_toml(MANUAL_WORDS_FILE.read_bytes(), caps.SETTINGS_FILE).items():
        for word in words.split():
            names_by_word[word].append(name)
    return dict(names_by_word)


def _list_indexed_sections(pages: Mapping[str, str]) -> list[_IndexedSection]:
    """Return the non-empty sections of all pages except the tables of contents."""
    sections = []
    for page, text in pages.items():
        if page in CONTENTS_PAGES:
            continue
        for section in split_sections(page, text):
            if lines := tuple(split_lines(section.text)):
                sections.append(_IndexedSection(section, lines))
    return sections


def _split_question(question: Question) -> list[str]:
    """Return the lowercase words of a question, without contractions or server numbers."""
    text = re.sub(r"['\u2019](?:s|t|m|re|ve|ll|d)\b", "", question.text.lower())
    return _WORD_PATTERN.findall(_COMPONENT_PATTERN.sub(r"\1", text))[:MAX_WORDS]


def _list_exact_names(question: Question, keywords: Sequence[str]) -> list[str]:
    """Return the faults and the first key that a question names. A short question may also be a glossary term."""
    names = [*question.faults, *find_named_keys(question.text)[:1]]
    if len(keywords) <= MAX_TERM_QUESTION_WORDS:
        possible_terms = (*keywords, " ".join(keywords))
        names += [_normalize_phrase(term) for term in possible_terms if len(term) > 1]
    return list(dict.fromkeys(names))


def _read_contents(pages: Mapping[str, str]) -> tuple[dict[str, float], dict[str, str]]:
    """Return each page's weight, and its description from the tables of contents."""
    weights = {}
    descriptions = {}
    for contents_page in CONTENTS_PAGES:
        for group in split_sections(contents_page, pages.get(contents_page, "")):
            for page, description in _list_entries(group):
                weights[page] = GROUP_WEIGHTS.get(group.heading, 1.0)
                descriptions[page] = description
    weights |= {page: DEVELOPER_WEIGHT for page in pages if page.startswith(DEVELOPER_DIRECTORIES)}
    return weights, descriptions


def _list_entries(group: ManualSection) -> Iterator[tuple[str, str]]:
    """Yield each linked page with its description: the link text, and the unlinked text of its list item or row."""
    directory = posixpath.dirname(group.page)
    for line in group.text.splitlines():
        for name, path in _PAGE_LINK.findall(line):
            yield posixpath.normpath(f"{directory}/{path}"), f"{name} {_PAGE_LINK.sub('', line)}"


def _build_term_column(section: ManualSection, line: str) -> str:
    """Return the search text for the term that a line defines.

    For faults, keys and glossary terms, it includes a token that matches only the exact name.
    """
    match = _TERM_PATTERN.match(line)
    term = ""
    if match:
        bold, code, plain = match.groups()
        term = bold or code or plain

    if section.page == KEYS_PAGE:
        keys = {term, *term.split("/"), *_LISTED_KEY.findall(line)}
        return " ".join(_encode_exact_name(key) for key in keys if key)
    if section.page == GLOSSARY_PAGE:
        return " ".join([term, *(_encode_exact_name(_normalize_phrase(name)) for name in term.split(", "))])
    if section.page == FAULTS_PAGE and not term:
        return _encode_exact_name(section.heading)
    return term


def _measure_heading_overlap(heading: str, asked_words: set[str]) -> float:
    """Return the fraction of a heading's words that also appear in the question.

    A heading with only one word scores at most 0.5.
    """
    words = {_normalize_phrase(w) for w in _WORD_PATTERN.findall(heading.lower()) if w not in _FILLER_WORDS}
    return len(words & asked_words) / max(2, len(words))


def _normalize_phrase(phrase: str) -> str:
    return " ".join(word.removesuffix("s") for word in _WORD_PATTERN.findall(phrase.lower()))


def _encode_exact_name(name: str) -> str:
    """Encode a name as a single token, because FTS5 drops punctuation and ignores case."""
    return f"name{name.encode(errors='replace').hex()}x"
