#!/usr/bin/env python3
"""Compares the encoder's processor time for a picture with that of ONNX Runtime, on one core.

  encoder_speed.py ENCODER

ENCODER is a file of `sfmedir admin model fetch`. Needs `pip install onnx onnxruntime safetensors`.
SFMEDIR_BIN names the folder of the programs.
"""

import json
import statistics
import sys
import time

import numpy
import onnx
import onnxruntime
import safetensors

from archive import sfmedir

ROUNDS, PICTURES, SIDE = 5, 20, 224


class Graph:
    """The same layers, with the fused attention of ONNX Runtime. Positions are not resampled."""

    def __init__(self, path):
        with safetensors.safe_open(path, "numpy") as file:
            self.sizes = json.loads(file.metadata()["encoder"])
            self.weights = {name: file.get_tensor(name) for name in file.keys()}
        self.nodes, self.constants = [], []

    def node(self, operator, *inputs, **attributes):
        names = []
        for value in inputs:
            if not isinstance(value, str):
                name = f"c{len(self.constants)}"
                self.constants.append(onnx.numpy_helper.from_array(value, name))
                value = name
            names.append(value)
        output = f"n{len(self.nodes)}"
        self.nodes.append(onnx.helper.make_node(operator, names, [output], **attributes))
        return output

    def pair(self, name):
        return self.weights[name + ".weight"], self.weights[name + ".bias"]

    def norm(self, x, name):
        return self.node("LayerNormalization", x, *self.pair(name),
                         epsilon=self.sizes["layer_norm_eps"])

    def linear(self, x, name, scale=None):
        weight, bias = self.pair(name)
        factor = self.weights.get(scale, 1)
        return self.node("Add", self.node("MatMul", x, weight.T * factor), bias * factor)

    def layer(self, x, name):
        parts = [self.pair(f"{name}attention.attention.{one}") for one in ("query", "key", "value")]
        weight, bias = (numpy.concatenate(values) for values in zip(*parts))
        y = self.node("Attention", self.norm(x, name + "norm1"), weight.T, bias,
                      domain="com.microsoft", num_heads=self.sizes["num_attention_heads"])
        y = self.linear(y, name + "attention.output.dense", name + "layer_scale1.lambda1")
        x = self.node("Add", x, y)
        y = self.node("Gelu", self.linear(self.norm(x, name + "norm2"), name + "mlp.fc1"))
        return self.node("Add", x, self.linear(y, name + "mlp.fc2", name + "layer_scale2.lambda1"))

    def session(self):
        patch, width = self.sizes["patch_size"], self.sizes["hidden_size"]
        x = self.node("Conv", "pixels", *self.pair("embeddings.patch_embeddings.projection"),
                      strides=[patch, patch])
        x = self.node("Reshape", x, numpy.array([1, width, -1]))
        x = self.node("Transpose", x, perm=[0, 2, 1])
        x = self.node("Concat", self.weights["embeddings.cls_token"], x, axis=1)
        positions = self.weights["embeddings.position_embeddings"]
        x = self.node("Add", x, positions[:, :1 + (SIDE // patch) ** 2])
        for number in range(self.sizes["num_hidden_layers"]):
            x = self.layer(x, f"encoder.layer.{number}.")
        tensor = onnx.helper.make_tensor_value_info
        ends = ([tensor("pixels", onnx.TensorProto.FLOAT, [1, 3, SIDE, SIDE])],
                [tensor(self.norm(x, "layernorm"), onnx.TensorProto.FLOAT, None)])
        versions = (("", 20), ("com.microsoft", 1))
        model = onnx.helper.make_model(
            onnx.helper.make_graph(self.nodes, "encoder", *ends, self.constants), ir_version=9,
            opset_imports=[onnx.helper.make_opsetid(*one) for one in versions])
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = 1
        return onnxruntime.InferenceSession(model.SerializeToString(), options)


def main(path):
    session = Graph(path).session()
    pixels = numpy.random.default_rng(1).standard_normal((1, 3, SIDE, SIDE), numpy.float32)

    def milliseconds():
        start = time.process_time()
        session.run(None, {"pixels": pixels})
        return 1000 * (time.process_time() - start)

    ratios = []
    for _ in range(ROUNDS):
        peer = statistics.median(milliseconds() for _ in range(PICTURES))
        own = sfmedir("bench", "search", "--encoder", path)[-1]["encode_ms"]
        ratios.append(own / peer)
        print(f"SFMedIR {own:.1f} ms, ONNX Runtime {onnxruntime.__version__} {peer:.1f} ms")
    print(f"median ratio: {statistics.median(ratios):.3f}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
