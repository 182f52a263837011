import Base
import Dicom

/// The attributes that make a phantom a valid MR image with 12 bits.
enum PhantomHeader {
  /// Adds the attributes to a data set. The same seed gives the same UIDs, and the dates are fixed.
  /// So a slice always has one file.
  static func complete(_ set: inout DataSet, side: Int, seed: UInt64) {
    var random = SplitMix64(seed: seed)
    for tag in [.studyUID, .seriesUID, DicomTag(0x0020, 0x0052, .ui), .instanceUID] {
      var hash: [UInt8] = []
      for _ in 0..<2 { hash.append(bigEndian: random.next() as UInt64) }
      set.set(tag, DicomUID.derived(from: hash))
    }
    let spacing = String((240_000_000 / Double(side)).rounded() / 1_000_000)
    let texts: KeyValuePairs<DicomTag, String> = [
      .characterSet: "ISO_IR 100", .imageType: "DERIVED\\PRIMARY\\OTHER",
      .classUID: "1.2.840.10008.5.1.4.1.1.4", .studyDate: "20250101", .studyTime: "120000",
      .accession: "", .modality: "MR", .manufacturer: "SFMedIR", .birthDate: "", .sex: "O",
      .seriesNumber: "1", .photometricInterpretation: "MONOCHROME2", .windowCenter: "2048",
      .windowWidth: "4096",
      // Referring physician and study id.
      DicomTag(0x0008, 0x0090, .pn): "", DicomTag(0x0020, 0x0010, .sh): "1",
      // The MR Image module: sequence, variant, options, acquisition type, times and echo train.
      DicomTag(0x0018, 0x0020, .cs): "RM", DicomTag(0x0018, 0x0021, .cs): "NONE",
      DicomTag(0x0018, 0x0022, .cs): "", DicomTag(0x0018, 0x0023, .cs): "2D",
      DicomTag(0x0018, 0x0080, .ds): "", DicomTag(0x0018, 0x0081, .ds): "",
      DicomTag(0x0018, 0x0091, .is): "",
      // The plane: thickness, patient position, position, orientation, reference and spacing.
      DicomTag(0x0018, 0x0050, .ds): "5", DicomTag(0x0018, 0x5100, .cs): "HFS",
      DicomTag(0x0020, 0x0032, .ds): "0\\0\\0", DicomTag(0x0020, 0x0037, .ds): "1\\0\\0\\0\\1\\0",
      DicomTag(0x0020, 0x1040, .lo): "", DicomTag(0x0028, 0x0030, .ds): "\(spacing)\\\(spacing)",
    ]
    for (tag, text) in texts { set.set(tag, text) }
    let numbers: KeyValuePairs<DicomTag, Int> = [
      .samplesPerPixel: 1, .rows: side, .columns: side, .bitsAllocated: 16, .bitsStored: 12,
      .highBit: 11, .pixelRepresentation: 0,
    ]
    for (tag, number) in numbers { set.set(tag, number) }
  }
}
