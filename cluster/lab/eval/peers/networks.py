"""The five backbones of Tables 5 to 10, each with the head of the product's network."""

import json

import safetensors
import timm
import torch
import torchvision

BITS = 16


class HashNetwork(torch.nn.Module):
    """Computes outputs [n, bits] from pictures [n, 1, side, side] with pixels from 0 to 1."""

    def __init__(self, trunk, channels, bits=BITS):
        super().__init__()
        self.trunk = trunk
        self.norm = torch.nn.LayerNorm(channels, eps=1e-6)
        self.fc = torch.nn.Linear(channels, bits)
        self.to(memory_format=torch.channels_last)

    def forward(self, pictures):
        return self.fc(self.norm(self.trunk((pictures - 0.5) / 0.25).mean((2, 3))))


def create(backbone, width):
    """Returns a network with the product's random initialization.

    `width` is the share of the published network's channels. ConvNeXt has a fixed size."""
    trunks = {
        "alexnet": lambda: _plain(torchvision.models.alexnet, width),
        "vgg16": lambda: _plain(torchvision.models.vgg16, width),
        "densenet121": lambda: _dense((6, 12, 24, 16), width),
        "densenet201": lambda: _dense((6, 12, 48, 32), width),
        "convnext": lambda: _convnext((1, 1, 3, 1), (32, 64, 128, 256)),
    }
    network = HashNetwork(*trunks[backbone]())
    for layer in network.modules():
        if isinstance(layer, (torch.nn.Conv2d, torch.nn.Linear)):
            torch.nn.init.kaiming_normal_(layer.weight, nonlinearity="linear")
            if layer.bias is not None:
                torch.nn.init.zeros_(layer.bias)
    return network


def load_convnext(path, bits):
    """Returns the network of a model file of the product, with the head for one code length."""
    with safetensors.safe_open(path, "pt") as file:
        metadata = file.metadata()
        tensors = {name: file.get_tensor(name).float() for name in file.keys()}
    shape = json.loads(metadata["config"])
    heads = json.loads(metadata.get("heads", "null")) or [shape["bits"]]
    first = sum(heads[: heads.index(bits)])
    network = HashNetwork(*_convnext(shape["depths"], shape["dims"]), bits)
    state = {}
    for name in network.state_dict():
        part, _, rest = name.partition(".")
        tensor = tensors[rest if part == "trunk" else f"head.{name}"]
        state[name] = tensor[first : first + bits] if part == "fc" else tensor
    network.load_state_dict(state)
    return network.eval()


def _plain(constructor, width):
    """Copies the layers of AlexNet or VGG, and normalizes after each convolution."""
    with torch.device("meta"):
        published = constructor().features
    layers, channels = [], 1
    for layer in published:
        if isinstance(layer, torch.nn.Conv2d):
            outputs = round(layer.out_channels * width)
            geometry = (layer.kernel_size, layer.stride, layer.padding)
            layers.append(torch.nn.Conv2d(channels, outputs, *geometry, bias=False))
            layers.append(torch.nn.BatchNorm2d(outputs))
            channels = outputs
        else:
            layers.append(layer)
    return torch.nn.Sequential(*layers), channels


def _dense(depths, width):
    growth = round(32 * width)
    network = torchvision.models.DenseNet(growth, depths, 2 * growth)
    trunk = network.features
    trunk.conv0 = torch.nn.Conv2d(1, 2 * growth, 7, stride=2, padding=3, bias=False)
    return trunk.append(torch.nn.ReLU()), network.classifier.in_features


def _convnext(depths, channels):
    network = timm.models.ConvNeXt(in_chans=1, depths=depths, dims=channels, ls_init_value=0.5)
    trunk = torch.nn.Sequential()
    trunk.stem, trunk.stages = network.stem, network.stages
    return trunk, channels[-1]
