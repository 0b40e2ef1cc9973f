"""`fedjob model pull --format pretrained` lets a script for transformers save the job's model."""

import pytest
import torch
import transformers as hf

import fedjob as api
from tests.support.runs import fedjob
from tests.support.script_clients import ARRAY_SCRIPT, script_job

pytestmark = pytest.mark.slow
SCRIPT = """
import transformers as hf
from fedjob_client import script

words = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "bad", "good"]
tokenizer = hf.BertTokenizer(vocab={word: number for number, word in enumerate(words)})
tokenizer.add_tokens(["superb"])
sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 1}
config = hf.BertConfig(vocab_size=len(tokenizer), id2label={0: "no", 1: "yes"}, **sizes)
rows = [{**tokenizer(text), "label": int(text != "bad")} for text in ["bad", "good", "superb"] * 2]
settings = hf.TrainingArguments("output", use_cpu=True, learning_rate=0.05, report_to="none")
trainer = hf.Trainer(hf.BertForSequenceClassification(config), settings, train_dataset=rows, processing_class=tokenizer)
script.federate(trainer)
trainer.train()
trainer.save_model()
"""


def pulled(folder, text):
    done = fedjob("run", script_job(folder, text), "--dir", "run", cwd=folder, timeout=280)
    assert done.returncode == 0, done.stdout + done.stderr
    return fedjob("model", "pull", "run", "--format", "pretrained", "--file", "tuned/", cwd=folder, timeout=280)


def test_the_folder_has_the_jobs_weights_and_the_scripts_labels_and_tokens(tmp_path):
    done = pulled(tmp_path, SCRIPT)

    assert done.returncode == 0, done.stderr
    model = hf.AutoModelForSequenceClassification.from_pretrained(tmp_path / "tuned")
    torch.testing.assert_close(dict(model.state_dict()), dict(api.open(tmp_path / "run").model().state_dict()))
    assert model.config.id2label == {0: "no", 1: "yes"}
    assert hf.AutoTokenizer.from_pretrained(tmp_path / "tuned")("superb").input_ids == [2, 7, 3]


def test_another_script_is_refused(tmp_path):
    done = pulled(tmp_path, ARRAY_SCRIPT)

    assert "not one of transformers" in done.stderr
    assert not (tmp_path / "tuned").exists()
