"""Embeds text with sentence-transformers/all-MiniLM-L6-v2, in its ONNX form, which needs no PyTorch."""

import hashlib
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import TypeAlias

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from numpy.typing import NDArray
from tokenizers import Tokenizer

Vectors: TypeAlias = NDArray[np.float32]

# The same weights, converted to ONNX.
MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS = 384
# The model was trained to read no more than this.
MOST_TOKENS = 256
BATCH = 32
# An interrupted run loses at most so many embeddings.
TEXTS_IN_A_FILE = 10_000


@cache
def _model() -> tuple[Tokenizer, onnxruntime.InferenceSession]:
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.no_padding()
    tokenizer.enable_truncation(MOST_TOKENS)
    onnxruntime.disable_telemetry_events()
    options = onnxruntime.SessionOptions()
    # Idle threads of the runtime spin, and would take the processors from the servers.
    options.intra_op_num_threads = 1
    path = hf_hub_download(MODEL, "onnx/model.onnx")
    return tokenizer, onnxruntime.InferenceSession(path, options, providers=["CPUExecutionProvider"])


def normalized(vectors: Vectors) -> Vectors:
    return np.asarray(vectors / np.linalg.norm(vectors, axis=1, keepdims=True), np.float32)


def embed(texts: Sequence[str]) -> Vectors:
    """The mean of each text's token vectors, at length 1, as sentence-transformers computes it."""
    tokenizer, session = _model()
    tokens = [tokenizer.encode(text).ids for text in texts]
    # A batch of equally long texts needs no padding.
    by_length: dict[int, list[int]] = {}
    for number, ids in enumerate(tokens):
        by_length.setdefault(len(ids), []).append(number)
    vectors = np.empty((len(texts), DIMENSIONS), np.float32)
    for numbers in by_length.values():
        for start in range(0, len(numbers), BATCH):
            batch = numbers[start : start + BATCH]
            rows = np.array([tokens[number] for number in batch], np.int64)
            inputs = {
                "input_ids": rows,
                "attention_mask": np.ones_like(rows),
                "token_type_ids": np.zeros_like(rows),
            }
            vectors[batch] = session.run(None, inputs)[0].mean(axis=1)
    return normalized(vectors)


def embed_once(texts: Sequence[str], directory: Path) -> Vectors:
    """Keeps the vectors in `directory` for later runs, under a hash of their texts."""
    directory.mkdir(parents=True, exist_ok=True)
    parts = []
    for start in range(0, len(texts), TEXTS_IN_A_FILE):
        part = texts[start : start + TEXTS_IN_A_FILE]
        digest = hashlib.sha256("\n".join([MODEL, *part]).encode()).hexdigest()
        file = directory / f"{digest[:16]}.npy"
        if not file.exists():
            print(f"embedding texts {start + 1:,} to {start + len(part):,} of {len(texts):,}", flush=True)
            unfinished = file.with_suffix(".unfinished.npy")
            np.save(unfinished, embed(part))
            unfinished.rename(file)
        parts.append(np.load(file))
    return np.concatenate(parts)
