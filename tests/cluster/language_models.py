"""Two small, real language models for tests and benchmarks, converted to GGUF.

Run this file to download and convert them. The test suite does so before the tests start, because they have no network.
"""

import hashlib
import json
import os
import pathlib
import shutil
import struct
import tempfile
import urllib.request

TARGET = pathlib.Path(__file__).resolve().parents[2] / "target"
DIRECTORY = pathlib.Path(os.environ.get("STEAD_LANGUAGE_MODELS", TARGET / "language-models"))
EMBEDDING = DIRECTORY / "all-MiniLM-L6-v2.gguf"
CHAT = DIRECTORY / "SmolLM2-135M-Instruct.gguf"


def installed(path):
    assert path.is_file(), f"{path} is missing; run {__file__} with the test suite's Python"
    return path


def embedding_model():
    """MiniLM: 384 dimensions, a context of 512 tokens, 87 MiB."""
    return installed(EMBEDDING)


def chat_model():
    """SmolLM2 with 135 million parameters, in 8 bits: a context of 8,192 tokens, 138 MiB. Its answers are poor."""
    return installed(CHAT)


class Checkpoint:
    """A repository on Hugging Face, whose weights must have a known digest."""

    def __init__(self, repository, sha256):
        self.repository, self.sha256 = repository, sha256

    def read(self, name):
        hub = os.environ.get("HF_ENDPOINT", "https://huggingface.co")
        with urllib.request.urlopen(f"{hub}/{self.repository}/resolve/main/{name}", timeout=300) as response:
            return response.read()

    def json(self, name):
        return json.loads(self.read(name))

    def tensors(self):
        """Yields the floating-point tensors of the safetensors file, with their names."""
        import numpy

        data = self.read("model.safetensors")
        assert hashlib.sha256(data).hexdigest() == self.sha256, f"the weights of {self.repository} have changed"
        (length,) = struct.unpack_from("<Q", data)
        body = memoryview(data)[8 + length :]
        for name, tensor in json.loads(data[8 : 8 + length]).items():
            if tensor.get("dtype") in ("F32", "BF16"):
                raw = body[slice(*tensor["data_offsets"])]
                if tensor["dtype"] == "BF16":
                    raw = (numpy.frombuffer(raw, "<u2").astype("<u4") << 16).tobytes()
                yield name, numpy.frombuffer(raw, "<f4").reshape(tensor["shape"])


def start_file(path, architecture, config):
    """Returns a writer with the hyperparameters that both models have, and the mapping of their tensor names."""
    import gguf

    writer = gguf.GGUFWriter(path, gguf.MODEL_ARCH_NAMES[architecture])
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_head_count(config["num_attention_heads"])
    names = gguf.get_tensor_name_map(architecture, config["num_hidden_layers"])
    return writer, lambda name: names.get_name(name, try_suffixes=(".weight", ".bias"))


def finish_file(writer):
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def add_vocabulary(writer, tokenizer, spelling=lambda token: token):
    import gguf

    special = {token["content"] for token in tokenizer["added_tokens"]}
    tokens = sorted(tokenizer["model"]["vocab"], key=tokenizer["model"]["vocab"].get)
    writer.add_token_list([token if token in special else spelling(token) for token in tokens])
    writer.add_token_types([gguf.TokenType.CONTROL if token in special else gguf.TokenType.NORMAL for token in tokens])


def convert_embedding_model(path):
    import gguf

    source = Checkpoint(
        "sentence-transformers/all-MiniLM-L6-v2", "53aa51172d142c89d9012cce15ae4d6cc0ca6895895114379cacb4fab128d9db"
    )
    config, tokenizer = source.json("config.json"), source.json("tokenizer.json")
    writer, gguf_name = start_file(path, gguf.MODEL_ARCH.BERT, config)
    writer.add_layer_norm_eps(config["layer_norm_eps"])
    writer.add_causal_attention(False)
    writer.add_pooling_type(gguf.PoolingType.MEAN)
    writer.add_tokenizer_model("bert")
    writer.add_token_type_count(config["type_vocab_size"])
    # WordPiece marks the continuation of a word, and llama.cpp its start.
    add_vocabulary(writer, tokenizer, lambda token: token[2:] if token.startswith("##") else "\u2581" + token)
    for name, tensor in source.tensors():
        if not name.startswith("pooler."):
            # conda-forge's llama.cpp has no instructions for 16-bit floats, which are then much slower.
            writer.add_tensor(gguf_name(name), tensor)
    finish_file(writer)


def convert_chat_model(path):
    import gguf

    source = Checkpoint(
        "HuggingFaceTB/SmolLM2-135M-Instruct", "5af571cbf074e6d21a03528d2330792e532ca608f24ac70a143f6b369968ab8c"
    )
    config, tokenizer = source.json("config.json"), source.json("tokenizer.json")
    writer, gguf_name = start_file(path, gguf.MODEL_ARCH.LLAMA, config)
    writer.add_head_count_kv(config["num_key_value_heads"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    writer.add_rope_freq_base(config["rope_theta"])
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    add_vocabulary(writer, tokenizer)
    writer.add_token_merges(tokenizer["model"]["merges"])
    writer.add_bos_token_id(config["bos_token_id"])
    writer.add_eos_token_id(config["eos_token_id"])
    writer.add_add_bos_token(False)
    writer.add_chat_template(source.json("tokenizer_config.json")["chat_template"])
    rotated = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    quantized = gguf.GGMLQuantizationType.Q8_0
    for name, tensor in source.tensors():
        # The rotary embedding of llama.cpp pairs adjacent rows, and that of the checkpoint the two halves of a head.
        if heads := rotated.get(name.split(".")[-2]):
            tensor = tensor.reshape(heads, 2, -1, tensor.shape[1]).swapaxes(1, 2).reshape(tensor.shape)
        if tensor.ndim == 2:
            writer.add_tensor(gguf_name(name), gguf.quantize(tensor, quantized), raw_dtype=quantized)
        else:
            writer.add_tensor(gguf_name(name), tensor)
    finish_file(writer)


def install():
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    for path, convert in [(EMBEDDING, convert_embedding_model), (CHAT, convert_chat_model)]:
        if not path.is_file():
            with tempfile.TemporaryDirectory(dir=DIRECTORY) as scratch:
                convert(pathlib.Path(scratch) / path.name)
                shutil.move(pathlib.Path(scratch) / path.name, path)


if __name__ == "__main__":
    install()
