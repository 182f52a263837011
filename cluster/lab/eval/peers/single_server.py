"""The peers of Tables 11 and 12: exact scans on one server with plain files on its disk.

Each query uses one thread. The pictures must be grey squares, as those of the data sets are."""

import io
import timeit
import warnings

import cv2
import faiss
import numpy
import onnxruntime
import torch

from cluster.lab.eval.peers.networks import BITS, load_convnext
from cluster.lab.eval.peers.pictures import SIDE

LEVELS = 16
BLOCKS = 3


def _read(path):
    with open(path, "rb", buffering=0) as file:
        return file.read()


def _decode(path):
    return _pixels(_read(path))


def _pixels(file):
    return cv2.imdecode(numpy.frombuffer(file, numpy.uint8), cv2.IMREAD_GRAYSCALE)


class SingleServer:
    """A subclass fills `index`, and its `describe` turns a picture into a query for the index."""

    def __init__(self, paths, index):
        cv2.setNumThreads(1)
        faiss.omp_set_num_threads(1)
        self.paths, self.index = paths, index

    def search(self, path, count, with_files):
        """Returns the numbers, distances and files of the nearest pictures."""
        return self.search_file(_read(path), count, with_files)

    def search_file(self, file, count, with_files):
        distances, numbers = self.index.search(self.describe(_pixels(file)), count)
        numbers = numbers[0].tolist()
        files = [_read(self.paths[number]) for number in numbers] if with_files else []
        return numbers, distances[0].tolist(), files


class ColourAndTexture(SingleServer):
    """Fuses histograms of blocks with statistics of co-occurrence matrices."""

    def __init__(self, paths):
        side = len(_decode(paths[0]))
        stripes = numpy.arange(side) * BLOCKS // side
        self._blocks = numpy.add.outer(BLOCKS * stripes, stripes).astype(numpy.uint8)
        features = numpy.stack([self._features(_decode(path)) for path in paths])
        # Colour and texture get the same total variance.
        self._weights = numpy.concatenate(
            [
                1 / ((part.std(0) + 1e-6) * part.shape[1] ** 0.5)
                for part in numpy.hsplit(features, [BLOCKS * BLOCKS * LEVELS])
            ]
        )
        super().__init__(paths, faiss.IndexFlatL2(features.shape[1]))
        self.index.add(features * self._weights)

    def describe(self, picture):
        return (self._features(picture) * self._weights)[None]

    def _features(self, picture):
        blocks = BLOCKS * BLOCKS
        colour = cv2.calcHist(
            [self._blocks, picture], [0, 1], None, [blocks, LEVELS], [0, blocks, 0, 256]
        )
        return numpy.concatenate([numpy.sqrt(colour.ravel()), *_texture(picture)])


_GREYS = numpy.arange(LEVELS, dtype=numpy.float32)
_CONTRAST = numpy.subtract.outer(_GREYS, _GREYS).ravel() ** 2
_HOMOGENEITY = 1 / (1 + _CONTRAST)


def _texture(picture):
    """Returns energy, entropy, contrast and homogeneity, each for four directions."""
    neighbours = (
        [picture[:, :-1], picture[:, 1:]],
        [picture[:-1, :-1], picture[1:, 1:]],
        [picture[:-1], picture[1:]],
        [picture[:-1, 1:], picture[1:, :-1]],
    )
    counts = [cv2.calcHist(pair, [0, 1], None, [LEVELS] * 2, [0, 256] * 2) for pair in neighbours]
    shares = numpy.array(counts).reshape(len(neighbours), -1)
    shares /= shares.sum(1, keepdims=True)
    entropy = -(shares * numpy.log(shares + 1e-12)).sum(1)
    return (shares * shares).sum(1), entropy, shares @ _CONTRAST, shares @ _HOMOGENEITY


class DeepHashing(SingleServer):
    """Compares the codes of a model of the product. Uses the faster of two runtimes."""

    def __init__(self, paths, model):
        super().__init__(paths, faiss.IndexBinaryFlat(BITS))
        example = _network_input(_decode(paths[0]))
        runtimes = _runtimes(load_convnext(model, BITS), torch.from_numpy(example))
        self.runtime_ms = {
            name: 1000 * min(timeit.repeat(lambda run=run: run(example), number=1, repeat=100))
            for name, run in runtimes.items()
        }
        self._network = runtimes[min(runtimes, key=self.runtime_ms.get)]
        self.index.add(numpy.concatenate([self.describe(_decode(path)) for path in paths]))

    def describe(self, picture):
        return numpy.packbits(self._network(_network_input(picture)) > 0, axis=1)


def _network_input(picture):
    small = cv2.resize(picture.astype(numpy.float32), (SIDE, SIDE), interpolation=cv2.INTER_AREA)
    return (small / 255)[None, None]


def _runtimes(network, example):
    torch.set_num_threads(1)
    exported = io.BytesIO()
    with warnings.catch_warnings():
        # The tracing exporter is deprecated, but its successor needs more packages.
        warnings.simplefilter("ignore")
        torch.onnx.export(network, (example,), exported, input_names=["picture"], dynamo=False)
    settings = onnxruntime.SessionOptions()
    settings.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(exported.getvalue(), settings, ["CPUExecutionProvider"])
    network.requires_grad_(False)
    return {
        "ONNX Runtime": lambda picture: session.run(None, {"picture": picture})[0],
        "PyTorch": lambda picture: network(torch.from_numpy(picture)).numpy(),
    }
