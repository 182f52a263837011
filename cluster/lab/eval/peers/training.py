"""The product's training in PyTorch, for any backbone (docs/evaluation/training.md)."""

import dataclasses
import math

import scipy.linalg
import torch
from torch.nn import functional

from cluster.lab.eval.peers.networks import BITS

# Darker pixels are background, and keep their brightness.
BACKGROUND = 0.02


@dataclasses.dataclass(frozen=True)
class Recipe:
    """Each field is the option of `sfmedir-learn model train` with the same name and unit."""

    epochs: int = 10
    adversarial_epochs: int = 3
    batch: int = 32
    rate: float = 2e-3
    adversarial_rate: float = 1.5e-3
    warm_up: float = 1
    weight_decay: float = 0.05
    clip: float = 5
    phi: float = 1e-4
    chi: float = 0.1
    attack_steps: int = 3
    attack_step_size: float = 4
    attack_radius: float = 8
    rotation: float = 5
    shift: float = 0.03
    zoom: float = 0.05
    contrast: float = 0.1
    brightness: float = 0.02
    seed: int = 1

    def options(self):
        """Returns the options with which the product trains in the same way."""
        fixed = {"bits": BITS, "class_codes": "equidistant", "drop_path": 0}
        losses = {"loss": "central", "adversarial_loss": "central"}
        values = dataclasses.asdict(self) | fixed | losses
        return [f"--{name.replace('_', '-')}={value}" for name, value in values.items()]

    def epochs_of(self, stage):
        return self.epochs if stage == "clean" else self.adversarial_epochs

    def learning_rate(self, stage, position):
        """Returns the rate after `position` epochs: a linear warm-up times a cosine."""
        highest = self.rate if stage == "clean" else self.adversarial_rate
        cosine = (1 + math.cos(math.pi * position / self.epochs_of(stage))) / 2
        return highest * min(1, position / self.warm_up) * cosine


def class_codes(classes):
    """Returns [classes, BITS]: rows of a Hadamard matrix without its constant column, repeated."""
    matrix = scipy.linalg.hadamard(1 << (classes - 1).bit_length())
    return torch.tensor(matrix[:classes, 1:]).repeat(1, BITS)[:, :BITS].float()


def create_optimizer(network, recipe):
    """Returns AdamW with weight decay for kernels and matrices only."""
    matrices = [tensor for tensor in network.parameters() if tensor.dim() > 1]
    vectors = [tensor for tensor in network.parameters() if tensor.dim() == 1]
    groups = [{"params": matrices}, {"params": vectors, "weight_decay": 0}]
    return torch.optim.AdamW(groups, weight_decay=recipe.weight_decay, fused=True)


def central_loss(outputs, codes):
    return functional.softplus(-2 * outputs * codes).mean()


def total_loss(outputs, attacked, codes, recipe):
    """Returns the loss of Eq. 6. `attacked` has the outputs for adversarial pictures, or None."""
    loss = central_loss(outputs, codes) + recipe.chi * outputs.tanh().mean(0).square().mean()
    if attacked is not None:
        loss = loss + central_loss(attacked, codes)
    quantized = outputs if attacked is None else attacked
    return loss + recipe.phi * (quantized.tanh().abs() - 1).square().mean()


def attack(network, pictures, objective, steps, step_size, radius):
    """Maximizes objective(outputs, step) by projected gradient descent. Sizes are in 255ths."""
    # Running statistics keep the pictures of a batch independent, as for a real query.
    network.eval().requires_grad_(False)
    low, high = (pictures - radius / 255).clamp(min=0), (pictures + radius / 255).clamp(max=1)
    moved = (pictures + _uniform(radius / 255, *pictures.shape)).clamp(0, 1)
    for step in range(steps):
        moved.requires_grad_()
        (gradient,) = torch.autograd.grad(objective(network(moved), step), moved)
        moved = (moved.detach() + step_size / 255 * gradient.sign()).clamp(low, high)
    network.requires_grad_(True)
    return moved


def train_epoch(network, optimizer, pictures, recipe, stage, epoch):
    """Returns the mean loss. Batches and augmentations are the same for all backbones."""
    torch.manual_seed(recipe.seed * 100_000 + 2 * epoch + (stage != "clean"))
    codes = class_codes(int(pictures.labels.max()) + 1)[pictures.labels]
    order = torch.randperm(len(codes))
    # A last batch of a few pictures would disturb the statistics of batch normalization.
    batches = order[: len(order) - len(order) % recipe.batch].split(recipe.batch)
    total = 0
    for number, batch in enumerate(batches):
        for group in optimizer.param_groups:
            group["lr"] = recipe.learning_rate(stage, epoch + (number + 0.5) / len(batches))
        views = _augmented(pictures.pixels[batch], recipe)
        loss = _batch_loss(network, views, codes[batch], recipe, stage)
        optimizer.zero_grad()
        loss.backward()
        torch.nn.utils.clip_grad_norm_(network.parameters(), recipe.clip, error_if_nonfinite=True)
        optimizer.step()
        total += loss.item()
    return total / len(batches)


def _batch_loss(network, views, codes, recipe, stage):
    if stage == "clean":
        return total_loss(network.train()(views), None, codes, recipe)
    sizes = (recipe.attack_steps, recipe.attack_step_size, recipe.attack_radius)
    moved = attack(network, views, lambda outputs, _: central_loss(outputs, codes), *sizes)
    return total_loss(*network.train()(torch.cat([views, moved])).chunk(2), codes, recipe)


def _uniform(limit, *shape):
    return torch.empty(shape).uniform_(-1, 1) * limit


def _augmented(pictures, recipe):
    count = len(pictures)
    angle = _uniform(math.radians(recipe.rotation), count)
    size = 1 + _uniform(recipe.zoom, count)
    cosine, sine = size * angle.cos(), size * angle.sin()
    mirror = torch.randint(2, (count,)) * 2 - 1
    # The grid runs from -1 to 1, so a side has length 2.
    across, down = _uniform(2 * recipe.shift, 2, count)
    maps = torch.stack([cosine * mirror, -sine, across, sine * mirror, cosine, down], 1)
    grid = functional.affine_grid(maps.view(-1, 2, 3), pictures.shape, align_corners=False)
    views = functional.grid_sample(pictures, grid, align_corners=False)
    gain = 1 + _uniform(recipe.contrast, count, 1, 1, 1)
    offset = _uniform(recipe.brightness, count, 1, 1, 1)
    return (gain * views + offset * (views > BACKGROUND)).clamp(0, 1)
