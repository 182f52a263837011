"""The requests of a viewer such as OHIF."""

import concurrent.futures

from cluster.lab.dicom.web import path

FRAME = {"Accept": 'multipart/related; type="application/octet-stream"; transfer-syntax=*'}
CONNECTIONS = 6


def get_all(client, paths, headers=None):
    def get(one):
        return client.get(one, headers=headers).raise_for_status().content

    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        return list(pool.map(get, paths))


def open_series(client, slices):
    series = path(slices[0]).split("/instances")[0]
    assert len(client.get(f"{series}/metadata").raise_for_status().json()) == len(slices)


def frame(client, one):
    return client.get(f"{path(one)}/frames/1", headers=FRAME)


def view(client, slices):
    """Fetches all frames, and compares them with the slices."""
    answers = get_all(client, [f"{path(one)}/frames/1" for one in slices], FRAME)
    assert all(one.PixelData in answer for one, answer in zip(slices, answers))
