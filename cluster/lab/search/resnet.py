"""ResNet-18 (He et al., 2016) in NumPy. The kernels of SFMedIR cannot run it."""

import numpy as np

MEAN = np.float32([0.485, 0.456, 0.406])[:, None, None]
DEVIATION = np.float32([0.229, 0.224, 0.225])[:, None, None]


def windows(x, size, stride):
    padded = np.pad(x, [(0, 0), (size // 2,) * 2, (size // 2,) * 2])
    return np.lib.stride_tricks.sliding_window_view(
        padded, (size, size), axis=(1, 2))[:, ::stride, ::stride]


def features(weights, picture):
    """Takes [3][224][224] from 0 to 1, and returns [512][7][7]. The weights have timm's names."""
    def layer(x, convolution, norm, stride=1):
        kernel = weights[f"{convolution}.weight"]
        x = np.tensordot(kernel, windows(x, kernel.shape[2], stride), [(1, 2, 3), (0, 3, 4)])
        scale, shift, mean, variance = (
            weights[f"{norm}.{name}"][:, None, None]
            for name in ("weight", "bias", "running_mean", "running_var"))
        return (x - mean) * (scale / np.sqrt(variance + 1e-5)) + shift

    x = windows(layer((picture - MEAN) / DEVIATION, "conv1", "bn1", 2).clip(0), 3, 2)
    x = np.maximum.reduce([x[..., row, column] for row, column in np.ndindex(3, 3)])
    for block in (f"layer{stage}.{number}" for stage in "1234" for number in "01"):
        halves = f"{block}.downsample.0.weight" in weights
        inner = layer(x, f"{block}.conv1", f"{block}.bn1", 2 if halves else 1).clip(0)
        if halves:
            x = layer(x, f"{block}.downsample.0", f"{block}.downsample.1", 2)
        x = (x + layer(inner, f"{block}.conv2", f"{block}.bn2")).clip(0)
    return x
