"""The PyTorch trainers that fine-tune a base.

`bases` turns a name or a folder into pinned files, and `remote_code_check` refuses those that would run code.
`pretrained` loads them, perhaps with `lora`. `classifier` and `texts` add what two of the three trainers share. A chat
becomes training tokens through `chat_template`, `chat_turns` and `tokens`. A *turn* is one message of a chat, and a
*stop* is a token that ends a generation.

These modules may import the client. `bases`, `defaults`, `libraries` and `remote_code_check` must not import PyTorch,
since drafts and checks use them. Start with `pretrained`.
"""
