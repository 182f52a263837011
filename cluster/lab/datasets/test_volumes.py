"""Irregular series as volumes in Python (docs/use/volumes.md)."""

import gzip
import pickle
import warnings
from pathlib import Path

import nibabel
import numpy as np
import pydicom
import pytest
from pydicom import uid

import sfmedir
from cluster.lab.dicom.objects import attributes, document, encoded, patient, picture, scan

AXIAL, SAGITTAL = [1, 0, 0, 0, 1, 0], [0, 1, 0, 0, 0, -1]
MR = {"SOPClassUID": uid.MRImageStorage, "Modality": "MR", "BodyPartExamined": "KNEE"}
MR |= {"ImageOrientationPatient": AXIAL, "PixelSpacing": [1, 1], "SliceThickness": 2}


def stack(count, same=None, first=1, pixels=None, **values):
    """Slices of one series, 2 mm apart."""
    same = MR | (same or patient()) | values
    return [
        scan(
            picture(32) if pixels is None else pixels[at],
            **same | {"InstanceNumber": first + at, "ImagePositionPatient": [0, 0, 2 * at]},
        )
        for at in range(count)
    ]


def array(slices):
    return np.stack([one.pixel_array.T for one in slices], axis=-1)


def enhanced(slices, own=lambda one: {}):
    """The slices as frames of one object. `own` returns further groups of a frame."""
    groups = [
        attributes(
            PlanePositionSequence=[attributes(ImagePositionPatient=one.ImagePositionPatient)],
            PlaneOrientationSequence=[
                attributes(ImageOrientationPatient=one.ImageOrientationPatient)
            ],
            **own(one),
        )
        for one in slices
    ]
    measures = attributes(PixelSpacing=[1, 1], SliceThickness=2)
    return scan(
        np.stack([one.pixel_array for one in slices]),
        SOPClassUID=uid.EnhancedMRImageStorage,
        Modality="MR",
        SharedFunctionalGroupsSequence=[attributes(PixelMeasuresSequence=[measures])],
        PerFrameFunctionalGroupsSequence=groups,
    )


@pytest.fixture
def store(hospital, lab):
    """Uploads the objects or bytes of one series, also damaged ones. Returns the upload's table."""

    def upload(objects):
        folder = lab.folder()
        for at, one in enumerate(objects):
            (folder / f"{at:03}.dcm").write_bytes(encoded(one))
        try:
            return hospital.db.upload(folder)
        except sfmedir.IncompleteUpload as error:
            return error.table

    return upload


@pytest.fixture
def load(hospital, store):
    """Returns the volume of some objects. A warning that the test does not expect is an error."""
    with warnings.catch_warnings():
        warnings.simplefilter("error", UserWarning)
        yield lambda objects, **more: hospital.db.volume(store(objects).series_id[0], **more)


@pytest.fixture
def researcher(hospital):
    return sfmedir.connect(hospital.url, hospital.token(["researcher"]))


@pytest.mark.short
def test_a_series_with_all_common_faults_gives_its_two_echoes(hospital, store):
    same = patient()
    echoes = [stack(4, same, EchoTime=time, EchoNumbers=at) for at, time in [(1, 10), (2, 80)]]
    for one, number in zip(echoes[0] + echoes[1], [1, 6, 3, 8, 5, 2, 7, 4], strict=True):
        one.InstanceNumber = number
    copy = pickle.loads(pickle.dumps(echoes[0][2]))
    copy.SOPInstanceUID = uid.generate_uid()
    localizer = scan(picture(48), **MR | same | {"ImageOrientationPatient": SAGITTAL})
    localizer.update({"ImagePositionPatient": [0, 0, 0], "ImageType": ["DERIVED", "", "LOCALIZER"]})
    stored = store(echoes[0] + echoes[1] + [copy, localizer])
    with pytest.warns(UserWarning, match="1 slice is a copy.*stack=1 is left out: 1 localizer"):
        volume = hospital.db.volume(stored.series_id[0])
    assert np.array_equal(volume.values, np.stack([array(one) for one in echoes], axis=-1))
    assert list(volume.volumes.echo_time) == [10, 80]
    assert np.array_equal(volume.affine, np.diag([-1, -1, 2, 1]))
    with pytest.warns(UserWarning, match="stack=0 is left out: 8 slices"):
        other = hospital.db.volume(stored.series_id[0], stack=1)
    assert np.array_equal(other.values, array([localizer]))
    hospital.db.remove(stored.id[6])
    with pytest.raises(sfmedir.IncompleteSeries, match="Slice 3 of 4 .* missing .* echo time 80"):
        hospital.db.volume(stored.series_id[0])


@pytest.mark.parametrize("group, creator, last, form", [
    (0x19, "SIEMENS MR HEADER", 0x0C, lambda b: ("IS", b)),
    (0x43, "GEMS_PARM_01", 0x39, lambda b: ("IS", [b + 10**9, 8, 0, 0])),
    (0x2001, "Philips Imaging DD 001", 0x03, lambda b: ("FL", b)),
])  # fmt: skip
def test_private_b_values_separate_volumes(load, group, creator, last, form):
    same, numbers = patient(), iter([1, 5, 9, 4, 8, 3, 7, 2, 6])
    volumes = {b: stack(3, same) for b in (0, 800, 1400)}
    for b, slices in volumes.items():
        for one in slices:
            one.InstanceNumber = next(numbers)
            one.private_block(group, creator, create=True).add_new(last, *form(b))
    volume = load([one for slices in volumes.values() for one in slices])
    assert list(volume.volumes.b_value) == list(volumes)
    assert np.array_equal(volume.values, np.stack([*map(array, volumes.values())], axis=-1))


def test_the_frames_of_an_enhanced_object_are_sorted_and_lose_their_localizer(load):
    first, second = stack(3, EchoTime=5), stack(3, EchoTime=9)
    [localizer] = stack(1, ImageOrientationPatient=SAGITTAL, EchoTime=5)
    frames = [second[1], localizer, first[2], first[0], second[2], first[1], second[0]]

    def echo(one):
        return {"MREchoSequence": [attributes(EffectiveEchoTime=float(one.EchoTime))]}

    with pytest.warns(UserWarning, match="left out: 1 slice of 32 x 32, from frame 2"):
        volume = load([enhanced(frames, echo)])
    assert np.array_equal(volume.values, np.stack([array(first), array(second)], axis=-1))
    assert volume.to_nifti().shape == (32, 32, 3, 2)


def test_a_second_export_of_a_series_is_no_further_volume(load):
    slices = stack(6, same := patient())
    again = stack(6, same, pixels=[one.pixel_array for one in slices])
    with pytest.warns(UserWarning, match="6 slices are copies"):
        assert np.array_equal(load(slices + again).values, array(slices))


def test_a_series_in_both_forms_is_not_twice_as_long(load):
    slices = stack(3, same := patient())
    whole = enhanced(slices)
    whole.update(same)
    with pytest.warns(UserWarning, match="stack=1 is left out: 3 slices"):
        assert np.array_equal(load([*slices, whole]).values, array(slices))


def test_a_missing_slice_is_named_and_the_rest_can_be_resampled(hospital, store):
    slices = stack(6)
    stored = store(slices[:3] + slices[4:])
    named = rf"1 slice \(number 4\) is missing between 4 and 8 mm, after file {stored.id[2]}"
    with pytest.raises(sfmedir.IncompleteSeries, match=named) as caught:
        hospital.db.volume(stored.series_id[0])
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)
    with pytest.warns(UserWarning, match=named):
        even = hospital.db.volume(stored.series_id[0], allow_missing=True).evenly_spaced()
    expected = array(slices).astype(float)
    expected[..., 3] = expected[..., [2, 4]].mean(axis=-1)
    assert np.array_equal(even.values, expected)
    assert np.array_equal(even.to_nifti().affine, np.diag([-1, -1, 2, 1]))


def with_broken_stream(one):
    one.compress(uid.RLELossless)
    one.PixelData = pydicom.encaps.encapsulate([b"\xff" * 200])
    return one


@pytest.mark.parametrize("damage", [lambda one: encoded(one)[:-1000], with_broken_stream])
def test_a_damaged_last_slice_is_named(hospital, store, researcher, damage):
    slices = stack(6)
    stored = store([*slices[:5], damage(slices[5])])
    with pytest.raises(sfmedir.IncompleteSeries, match=f"The file {stored.id[5]} is damaged"):
        hospital.db.volume(stored.series_id[0])
    with pytest.warns(UserWarning, match="damaged"):
        rest = hospital.db.volume(stored.series_id[0], allow_missing=True)
    assert np.array_equal(rest.values, array(slices[:5]))
    with pytest.raises(sfmedir.IncompleteSeries, match="1 of the series' pictures|is damaged"):
        researcher.volume(stored.series_id[0])


def test_a_file_without_pixels_costs_a_researcher_nothing(store, researcher):
    slices = stack(3, same := patient())
    raw = document(uid.RawDataStorage)
    raw.update(same | {"Modality": "MR", "PatientName": slices[0].PatientName})
    assert np.array_equal(
        researcher.volume(store([*slices, raw]).series_id[0]).values, array(slices)
    )


def mapping(first, last, **values):
    unit = attributes(CodeValue="ms", CodingSchemeDesignator="UCUM")
    made = attributes(LUTLabel="T1", MeasurementUnitsCodeSequence=[unit], **values)
    made.add_new("RealWorldValueFirstValueMapped", "US", first)
    made.add_new("RealWorldValueLastValueMapped", "US", last)
    return made


def line(first, last, slope):
    return mapping(first, last, RealWorldValueSlope=slope, RealWorldValueIntercept=0.0)


@pytest.mark.parametrize("items, expected", [
    ([line(0, 4095, 0.25)], lambda stored: stored / 4),
    ([line(0, 99, 1.0), line(100, 4095, 2.0)], lambda stored: stored * (1 + (stored > 99))),
    ([mapping(0, 4095, RealWorldValueLUTData=[*np.arange(4096.0) ** 0.5])], np.sqrt),
], ids=["line", "pieces", "table"])  # fmt: skip
def test_real_world_values_are_applied(load, items, expected):
    slices = stack(3, RealWorldValueMappingSequence=items)
    volume = load(slices)
    assert np.allclose(volume.values, expected(array(slices).astype(float)))
    assert list(volume.volumes.unit) == ["ms"]


def test_a_modality_table_and_the_sign_of_stored_bits_are_applied(load):
    table = attributes(ModalityLUTType="US")
    table.add_new("LUTDescriptor", "US", [3, 5, 16])
    table.add_new("LUTData", "US", [70, 80, 90])
    pixels = np.resize(np.arange(9, dtype="<u2"), (2, 32, 32))
    volume = load(stack(2, pixels=pixels, ModalityLUTSequence=[table]))
    assert np.array_equal(volume.values.T, 70 + 10 * (pixels.clip(5, 7) - 5))
    slices = stack(2, pixels=(pixels + 4090) % 4096, PixelRepresentation=1)
    assert np.array_equal(load(slices).values.T, pixels.astype(int) - 6)
    # The four unused bits have an overlay.
    slices = stack(2, pixels=pixels)
    for one, plane in zip(slices, pixels, strict=True):
        one.PixelData = (plane | 0x9000).tobytes()
    assert np.array_equal(load(slices).values.T, pixels)


def test_the_frames_of_spect_follow_their_signed_spacing(load):
    frames = np.stack([picture(32) for _ in range(4)])
    detector = attributes(ImageOrientationPatient=AXIAL, ImagePositionPatient=[1, 2, 30])
    whole = scan(frames, SOPClassUID=uid.NuclearMedicineImageStorage, Modality="NM")
    whole.update({"ImageType": ["ORIGINAL", "PRIMARY", "RECON TOMO"], "PixelSpacing": [4, 4]})
    whole.update({"DetectorInformationSequence": [detector], "SpacingBetweenSlices": -4})
    whole.SliceVector = [1, 2, 3, 4]
    volume = load([whole])
    assert np.array_equal(volume.values.T, frames[::-1])
    assert np.array_equal(volume.affine[2], [0, 0, 4, 18])


def test_colour_has_a_volume_for_each_channel(load):
    slices = stack(2)
    colours = np.random.default_rng(1).integers(0, 256, (2, 32, 32, 3), "u1")
    for one, own in zip(slices, colours, strict=True):
        one.set_pixel_data(own, "RGB", 8)
    volume = load(slices)
    assert np.array_equal(volume.values, colours.transpose(2, 1, 0, 3))
    assert np.array_equal(np.asarray(volume.to_nifti().dataobj)["G"], colours[..., 1].T)


def test_a_researcher_gets_the_volume_of_a_mosaic_as_nibabel_reads_it(hospital, store, researcher):
    source = Path(nibabel.__file__).parent / "nicom/tests/data/siemens_dwi_1000.dcm.gz"
    mosaic = pydicom.dcmread(gzip.open(source))
    mosaic.update(patient() | {"PatientName": "Quist^Orla", "BodyPartExamined": "KNEE"})
    mosaic.update({"StudyDescription": "knee", "SeriesDescription": "dwi", "ProtocolName": "dwi"})
    mosaic.PixelData = picture(mosaic.Rows).tobytes()
    with warnings.catch_warnings(action="ignore"):
        from nibabel.nicom.dicomreaders import mosaic_to_nii

        expected = nibabel.as_closest_canonical(mosaic_to_nii(mosaic))
    series = store([mosaic]).series_id[0]
    for db in hospital.db, researcher:
        image = nibabel.as_closest_canonical(db.volume(series).to_nifti())
        assert np.array_equal(image.dataobj, expected.dataobj)
        assert np.allclose(image.affine, expected.affine, atol=0.01)


@pytest.mark.parametrize("body, status", [
    (b"", 400), (b"{}\n", 400), (b'{"name": "a", "bytes": 9}\n123', 400),
    (b'{"name": "a", "bytes": 3}\n123', 422),
])  # fmt: skip
def test_a_wrong_request_for_a_plan_is_refused(hospital, body, status):
    assert hospital.session().post("volumes", content=body).status_code == status
