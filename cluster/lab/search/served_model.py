"""A model for MLServer. A word in the file `fault` makes it misbehave."""

import asyncio
from pathlib import Path

import numpy as np
from huggingface_hub import hf_hub_download
from mlserver import MLModel
from mlserver.codecs import NumpyCodec
from mlserver.types import InferenceResponse
from safetensors.numpy import load_file

from cluster.lab.search.resnet import features

FAULTS = {
    "another model": lambda output: output[:, ::-1],
    "NaN": lambda output: output * np.nan,
    "another shape": lambda output: output[:, :256],
}


class ResNet(MLModel):
    async def load(self):
        self.weights = load_file(hf_hub_download("timm/resnet18.a1_in1k", "model.safetensors"))
        np.savez("weights.npz", **self.weights)
        return True

    async def predict(self, payload):
        fault = Path("fault").read_text()
        if fault == "slow":
            await asyncio.sleep(600)
        output = features(self.weights, NumpyCodec.decode_input(payload.inputs[0])[0])[None]
        output = FAULTS[fault](output) if fault in FAULTS else output
        return InferenceResponse(
            model_name=self.name, outputs=[NumpyCodec.encode_output("features", output)])
