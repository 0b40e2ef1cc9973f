"""Fine-tune pretrained models of transformers and timm. Only the trainers import PyTorch."""
