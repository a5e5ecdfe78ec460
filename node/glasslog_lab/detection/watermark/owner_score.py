"""Compute the score of the weighting ``owner-v2`` from two models' log-probabilities (B22). No key is involved.

A student of watermarked text prefers some pairs of previous token and candidate over others. It also differs from its
reference in many ways that say nothing about a key: it imitates the teacher's style, and likes some words everywhere.
The score removes what those explain, and weights the rest by how much signal and how little noise each pair has.

Any score that is independent of the key keeps the false positive bound (B1), so the constants affect only the power.
"""

from __future__ import annotations

from itertools import combinations_with_replacement
from typing import NamedTuple

import numpy as np

from glasslog_lab.detection.watermark.pair_scores import Scores, Tokens

OUTPUT_TOKENS = 65_536  # counts are scaled to outputs of this size, for which the constants were chosen
_TOKEN_COUNT_MIN = 0.1  # a student has learned nothing about a candidate that is written less often
_SIGNAL_SIZE = 1.5  # the root mean square to which both signals are scaled
_REFERENCE_SHARE = 0.8  # of its reference's preferences after a token, which a student keeps
_CONTEXT_WEIGHT = 0.5  # of the second signal, relative to the first
_TOKEN_SHARE = 0.7  # of a candidate's mean that is removed; the rest is signal from its most frequent pairs
_PRIOR_PRECISION = 2.0  # shrinks the mean of few pairs towards 0
_DEVIATIONS_MAX = 3.0
_PAIR_HALF_WEIGHT = 0.3  # the count at which a pair gets half its weight
_PREVIOUS_HALF_WEIGHT = 100.0  # the same for the count of its previous token
_NEGLIGIBLE = 1e-9


class ScoredPairs:
    """The scored candidates, grouped into pairs of previous token and candidate.

    Attributes:
        position: For each candidate, the row of its position. Candidates are in the order of their rows.
        column: For each candidate, its column in that row.
        probability: For each candidate, the served model's probability p.
        pair: For each candidate, the index of its pair.
        previous: For each pair, the previous token u. Pairs are sorted by it.
        token: For each pair, the candidate v.
        count: For each pair, how often the served model would write it: n(u,v).
        positions: For each pair, at how many positions it is a candidate: m(u,v).
        previous_count: For each pair, n(u).
        token_count: For each pair, n(v).
    """

    def __init__(self, previous: Tokens, tokens: Tokens, probabilities: Scores, total: int) -> None:
        """Group the candidates whose probability is not 0. ``total`` counts all positions, scored or not."""
        scale = OUTPUT_TOKENS / total
        by_token = np.bincount(tokens.ravel(), probabilities.ravel()) * scale
        self.position, self.column = np.nonzero((probabilities > 0) & (by_token[tokens] >= _TOKEN_COUNT_MIN))
        self.probability: Scores = probabilities[self.position, self.column]
        combined = previous[self.position] * len(by_token) + tokens[self.position, self.column]
        pairs, self.pair = np.unique(combined, return_inverse=True)
        self.previous, self.token = np.divmod(pairs, max(len(by_token), 1))
        self.count: Scores = _sum_by(self.pair, self.probability) * scale
        self.positions: Scores = np.bincount(self.pair).astype(np.float64) * scale
        self.previous_count = _sum_within(self.previous, self.count)
        self.token_count = _sum_within(self.token, self.count)

    def centre(self, values: Scores) -> Scores:
        """Subtract from each candidate's value the mean at its position, weighted by p."""
        return values - _average_within(self.position, values, self.probability)

    def average(self, values: Scores) -> Scores:
        """Return the mean of each pair's candidates' values, weighted by p."""
        return _sum_by(self.pair, values * self.probability) / _sum_by(self.pair, self.probability)

    @property
    def weights(self) -> Scores:
        """Each pair's weight in a fit. All frequent pairs count alike, so that a few cannot decide it."""
        return self.count / (self.count + 1)


class Preferences(NamedTuple):
    """What one model prefers.

    Attributes:
        log_probability: For each candidate, the model's log-probability.
        after_previous: For each pair, the mean logit of v at all positions after u, less its mean at all positions.
            It is None for an API, which gives only the likeliest tokens.
    """

    log_probability: Scores
    after_previous: Scores | None


def score_pairs(pairs: ScoredPairs, suspect: Preferences, reference: Preferences) -> Scores:
    """Return each pair's score a(u,v)."""
    signal = _measure_at_positions(pairs, suspect.log_probability, reference.log_probability)
    if suspect.after_previous is not None and reference.after_previous is not None:
        signal += _CONTEXT_WEIGHT * _measure_after_tokens(pairs, suspect.after_previous, reference.after_previous)
    if not signal.any():
        return signal

    counts = [np.log(pairs.count), np.log(pairs.previous_count + 0.1), np.log(pairs.token_count + 0.1)]
    counts.append(np.log(pairs.positions))
    likelihoods = [pairs.average(reference.log_probability), pairs.average(np.log(pairs.probability))]
    trend_terms = _list_quadratic_terms([*counts, *likelihoods])
    noise_terms = _list_quadratic_terms(counts)
    signal, noise = _standardise(signal, trend_terms, noise_terms, pairs.weights)

    # G-values belong to pairs, so a preference for a candidate after every token is not the watermark. Neither is a
    # preference for every candidate after one token.
    signal = signal - _TOKEN_SHARE * _estimate_group_means(pairs.token, signal, noise)
    signal = signal - _estimate_group_means(pairs.previous, signal, noise)
    signal, noise = _standardise(signal, trend_terms, noise_terms, pairs.weights)

    deviations = np.clip(signal / noise, -_DEVIATIONS_MAX, _DEVIATIONS_MAX)
    # The student has probably never seen a rare pair, or any pair after a rare token.
    pair_weight = pairs.count / (pairs.count + _PAIR_HALF_WEIGHT)
    previous_weight = np.sqrt(pairs.previous_count / (pairs.previous_count + _PREVIOUS_HALF_WEIGHT))
    return np.asarray(deviations / noise * pair_weight * previous_weight)


def _measure_at_positions(pairs: ScoredPairs, suspect: Scores, reference: Scores) -> Scores:
    """Return the first signal: the suspect's preference for each pair that no innocent cause explains.

    Those causes are its reference, the served model without a watermark, and the frequencies of words and pairs.
    """
    causes = [
        reference,
        np.log(pairs.probability),
        np.log(pairs.token_count + 0.1)[pairs.pair],
        np.log(pairs.count + 0.01)[pairs.pair],
    ]
    terms = np.stack([pairs.centre(cause) for cause in causes], axis=1)
    preference = pairs.centre(suspect)
    residual = preference - _fit(terms, preference, np.sqrt(pairs.probability))
    return pairs.average(_rescale(residual, pairs.probability))


def _measure_after_tokens(pairs: ScoredPairs, suspect: Scores, reference: Scores) -> Scores:
    """Return the second signal: how much more than its reference the suspect raises a candidate after a token.

    It also uses the positions at which the candidate is unlikely, so it has less noise for a rare pair.
    """
    difference = suspect - _REFERENCE_SHARE * reference
    difference -= _average_within(pairs.previous, difference, pairs.count)
    return _rescale(difference, pairs.weights)


def _standardise(signal: Scores, trend_terms: Scores, noise_terms: Scores, weights: Scores) -> tuple[Scores, Scores]:
    """Return the signal without its trend, and each pair's standard deviation, which depends on its counts."""
    residual = signal - _fit(trend_terms, signal, weights)
    size = np.abs(residual) + _NEGLIGIBLE
    noise = np.exp(_fit(noise_terms, np.log(size + 0.1 * size.mean()), np.sqrt(weights)))
    return residual, noise * _root_mean_square(size / noise, weights)


def _estimate_group_means(groups: Tokens, signal: Scores, noise: Scores) -> Scores:
    """Return for each pair the mean signal of its group, in which noisy pairs count less."""
    precision = noise**-2
    return _sum_within(groups, signal * precision) / (_sum_within(groups, precision) + _PRIOR_PRECISION)


def _list_quadratic_terms(variables: list[Scores]) -> Scores:
    """Return the columns of a quadratic polynomial in these variables, which are standardised for a stable fit."""
    columns = [np.ones_like(variables[0])]
    for variable in variables:
        columns.append((variable - variable.mean()) / max(float(variable.std()), _NEGLIGIBLE))
    return np.stack([first * second for first, second in combinations_with_replacement(columns, 2)], axis=1)


def _fit(terms: Scores, values: Scores, weights: Scores) -> Scores:
    """Return the weighted least-squares fit of the values. Terms may be redundant."""
    weighted = terms.T * weights
    coefficients = np.linalg.lstsq(weighted @ terms, weighted @ values, rcond=None)[0]
    return np.asarray(terms @ coefficients)


def _rescale(values: Scores, weights: Scores) -> Scores:
    size = _root_mean_square(values, weights)
    if size < _NEGLIGIBLE:
        return np.zeros_like(values)
    return values * (_SIGNAL_SIZE / size)


def _root_mean_square(values: Scores, weights: Scores) -> float:
    return float(np.sqrt(np.average(values**2, weights=weights)))


def _sum_by(groups: Tokens, values: Scores) -> Scores:
    """Return the sum of each group's values."""
    return np.asarray(np.bincount(groups, values), np.float64)


def _sum_within(groups: Tokens, values: Scores) -> Scores:
    """Return for each value the sum of its group."""
    return _sum_by(groups, values)[groups]


def _average_within(groups: Tokens, values: Scores, weights: Scores) -> Scores:
    """Return for each value the weighted mean of its group."""
    return _sum_within(groups, values * weights) / _sum_within(groups, weights)
