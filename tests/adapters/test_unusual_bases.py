"""Bases with further arguments, another architecture, or an older kind of vocabulary."""

import io
import sys

import pytest
import sentencepiece
import timm
import transformers

from fedjob_client.errors import SettingsError
from tests.adapters import tiny_bases
from tests.adapters.test_pretrained import IMAGE, LANGUAGE, TEXT, dataset, trained, trainer_of


def test_stochastic_depth_names_no_file(tmp_path):
    model = timm.create_model("test_resnet")
    timm.models._hub.save_for_hf(model, tmp_path, model_args={"drop_path_rate": 0.2}, safe_serialization=True)
    trainer = trainer_of(IMAGE, dataset(*tiny_bases.pictures(6)), base=str(tmp_path), imageSize=32)
    assert trained(trainer, epochs=1)[1].num_examples == 6


def test_every_default_adapter_of_mamba_learns(tmp_path):
    config = transformers.MambaConfig(vocab_size=len(tiny_bases.LETTERS), hidden_size=16, num_hidden_layers=1)
    transformers.MambaForCausalLM(config).save_pretrained(tmp_path)
    tiny_bases.tokenizer().save_pretrained(tmp_path)
    data = dataset(["abc", "abd"])
    _, update = trained(trainer_of(LANGUAGE, data, base=str(tmp_path), lora={}), epochs=2)
    assert [bool(change.any()) for change in update.delta.values()] == [True] * 4
    with pytest.raises(SettingsError, match=r"^model.parameters.lora.targets: .*out_proj"):
        trainer_of(LANGUAGE, data, base=str(tmp_path), lora={"targets": ["out_proj"]})


def test_a_vocabulary_of_sentencepiece_is_enough(tmp_path, monkeypatch):
    texts, labels = tiny_bases.texts(30)
    vocabulary = io.BytesIO()
    sentencepiece.SentencePieceTrainer.train(
        sentence_iterator=iter(texts), model_writer=vocabulary, vocab_size=20, model_type="bpe", minloglevel=2
    )
    tiny_bases.write_base("llama", tmp_path)
    (tmp_path / "tokenizer.json").unlink()
    (tmp_path / "tokenizer_config.json").write_text('{"tokenizer_class": "LlamaTokenizer"}')
    (tmp_path / "tokenizer.model").write_bytes(vocabulary.getvalue())
    trainer = trainer_of(TEXT, dataset(texts, labels), base=str(tmp_path))
    assert trainer.processor.decode(trainer.processor.encode(texts[0]), skip_special_tokens=True) == texts[0]
    assert trained(trainer, epochs=1)[1].num_examples == 30

    monkeypatch.delattr(sentencepiece, "sentencepiece_model_pb2")
    monkeypatch.setitem(sys.modules, "sentencepiece.sentencepiece_model_pb2", None)
    with pytest.raises(SettingsError, match="its vocabulary needs sentencepiece and protobuf"):
        trainer_of(TEXT, dataset(texts, labels), base=str(tmp_path))
