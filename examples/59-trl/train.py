"""Teach a chat model to route requests, with TRL's SFTTrainer and LoRA. The script makes up its chats.

It runs alone with ``python train.py``, and at each client of job.yaml. The three marked lines are for fedjob.
"""
# ruff: noqa: INP001, T201

import argparse

import numpy as np
import torch
from datasets import Dataset, DatasetDict
from peft import LoraConfig
from transformers import set_seed
from trl import SFTConfig, SFTTrainer

from fedjob_client import script  # fedjob

TEAMS = {
    "hardware": ["printer", "laptop", "monitor"],
    "accounts": ["password", "badge", "mailbox"],
    "facilities": ["heating", "door", "lamp"],
}
COMPLAINTS = ["does not work", "has failed again", "needs attention"]


def parse_options() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--base", default="HuggingFaceTB/SmolLM2-135M-Instruct", help="name or folder of a chat model")
    parser.add_argument("--chats", type=int, default=16, help="training chats at the smallest help desk")
    parser.add_argument("--held-out", type=int, default=8, help="validation chats at each help desk")
    parser.add_argument("--epochs", type=int, default=3, help="epochs over which the learning rate falls")
    parser.add_argument("--lr", type=float, default=0.003, help="initial learning rate")
    return parser.parse_args()


def make_chats(desk: int, options: argparse.Namespace) -> DatasetDict:
    """Return the chats of a help desk. Desks differ in their number of chats and their most frequent team."""
    draw = np.random.default_rng(desk)
    chats = []
    for _ in range(options.held_out + options.chats + 4 * (desk % 3)):
        team = draw.choice(list(TEAMS), p=np.roll([0.6, 0.2, 0.2], desk))
        request = {"role": "user", "content": f"my {draw.choice(TEAMS[team])} {draw.choice(COMPLAINTS)}"}
        answer = {"role": "assistant", "content": f"team: {team}"}
        chats.append({"prompt": [request], "completion": [answer]})
    return Dataset.from_list(chats).train_test_split(test_size=options.held_out, shuffle=False)


def main() -> None:
    """Train, and print the validation loss."""
    options = parse_options()
    set_seed(0)
    chats = make_chats(script.context().index, options)  # fedjob
    has_gpu = torch.cuda.is_available()
    settings = SFTConfig(
        output_dir="runs/trl-output",
        num_train_epochs=options.epochs,
        learning_rate=options.lr,
        per_device_train_batch_size=4,
        use_cpu=not has_gpu,
        bf16=has_gpu and torch.cuda.is_bf16_supported(),
    )
    trainer = SFTTrainer(
        options.base,
        settings,
        train_dataset=chats["train"],
        eval_dataset=chats["test"],
        peft_config=LoraConfig(task_type="CAUSAL_LM", lora_dropout=0.05),
    )
    script.federate(trainer)  # fedjob
    trainer.train()
    print(f"validation loss {trainer.evaluate()['eval_loss']:.3f}")


if __name__ == "__main__":
    main()
