"""The step that measures what the search loses if it has only key slices."""

import csv
import pathlib
import statistics

import pydicom
from PIL import Image

from cluster.lab.bench.series.queries import query
from cluster.lab.eval.paper.calls import connect

RESULTS = 10
# The pictures have no positions. Each volume covers about this much of a head.
VOLUME_MM = 150


def _write(row, folder, out, as_series):
    """Writes an MR slice whose file name begins with its class."""
    picture = Image.open(folder / row["path"]).convert("L")
    one, number = pydicom.Dataset(), int(row["slice"])

    def uid(*parts):
        return pydicom.uid.generate_uid(entropy_srcs=[row["group"], *map(str, parts)])

    one.SOPClassUID, one.Modality, one.PatientID = pydicom.uid.MRImageStorage, "MR", row["group"]
    one.StudyInstanceUID, one.SOPInstanceUID = uid(), uid("instance", number)
    one.SeriesInstanceUID, one.InstanceNumber = uid("series", 0 if as_series else number), number
    one.ImageOrientationPatient = [1, 0, 0, 0, 1, 0]
    one.ImagePositionPatient = [0, 0, round(VOLUME_MM * number / int(row["slices"]), 2)]
    (one.Columns, one.Rows), one.PixelData = picture.size, picture.tobytes()
    one.SamplesPerPixel, one.PhotometricInterpretation = 1, "MONOCHROME2"
    one.BitsAllocated, one.BitsStored, one.HighBit, one.PixelRepresentation = 8, 8, 7, 0
    path = out / f"{row['class']}-{row['group']}-{number}.dcm"
    one.file_meta = pydicom.FileMetaDataset()
    one.file_meta.TransferSyntaxUID = pydicom.uid.ExplicitVRLittleEndian
    one.save_as(path, enforce_file_format=True)
    return path


def _shares(run, folder, rows, as_series):
    """Returns for each query the share of its class among the nearest patients."""
    out = run.scratch / f"files-{as_series}"
    out.mkdir()
    paths = {"train": [], "test": []}
    for row in rows:
        paths[row["split"]].append(_write(row, folder, out, as_series))
    shares = []
    with run.cluster("--encoder", run.options.encoder) as cluster:
        cluster.command("upload", "--wait", *paths["train"], seconds=3600)
        # The daemon would close a connection that is idle during the upload.
        with connect(cluster) as connection:
            for path in paths["test"]:
                _, results = query(connection, path.read_bytes(), RESULTS)
                wanted = path.name.split("-")[0] + "-"
                shares.append(
                    statistics.mean(one.metadata.file_name.startswith(wanted) for one in results))
    return shares


def precision(run):
    folder = pathlib.Path(run.options.data) / "flair"
    with open(folder / "manifest.csv", newline="") as file:
        rows = list(csv.DictReader(file))
    alone, series = (statistics.mean(_shares(run, folder, rows, kind)) for kind in (False, True))
    detail = f"{series:.3f} as series, {alone:.3f} if each slice is its own series"
    run.report("precision_loss", "loss of P@10 on flair", alone - series, 0.01, detail)
