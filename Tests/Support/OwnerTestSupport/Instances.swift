import Dicom

private func object(_ number: Int, kind: String) -> DataSet {
  DataSet([
    .classUID: "1.2.840.10008.5.1.4.1.1." + kind, .instanceUID: "1.2.3.\(number)",
    .studyUID: "1.2.1",
    .seriesUID: "1.2.2",
    .patientID: "P-4711", .patientName: "MILLER", .accession: "A-0815", .studyDate: "20200304",
    .modality: "MR", .bodyPart: "KNEE",
  ])
}

/// An instance of patient P-4711, study 1.2.1 and series 1.2.2.
package func slice(
  _ number: Int = 1, shade: Int = 1, frames: Int = 1, _ changes: [DicomTag: String] = [:]
) -> DataSet {
  var set = object(number, kind: "4")
  let numbers: [DicomTag: Int] = [
    .rows: 16, .columns: 16, .samplesPerPixel: 1, .bitsAllocated: 8, .bitsStored: 8, .highBit: 7,
    .pixelRepresentation: 0, .numberOfFrames: frames,
  ]
  for (tag, value) in numbers { set.set(tag, value) }
  for (tag, text) in changes { set.set(tag, text) }
  set.set(.photometricInterpretation, "MONOCHROME2")
  set.set(.pixelData, bytes: (0..<256 * frames).map { UInt8($0 * shade % 251) })
  return set
}

extension DataSet {
  /// The picture with small errors, and the attributes that a lossy compression writes.
  package var compressedWithLoss: DataSet {
    var copy = self
    copy.set(.pixelData, bytes: (bytes(.pixelData) ?? []).map { $0 & ~1 })
    copy.set(DicomTag(0x0028, 0x2110, .cs), "01")
    copy.set(DicomTag(0x0008, 0x2111, .st), "Lossy compression")
    return copy
  }
}

package func report(_ text: String) -> DataSet {
  var set = object(90, kind: "88.11")
  set.set(DicomTag(0x0040, 0xA730, .sq), items: [DataSet([DicomTag(0x0040, 0xA160, .ut): text])])
  return set
}

/// Rejects the slices 1 and 2.
package var note: DataSet {
  var note = object(9, kind: "88.59")
  note.set(.modality, "KO")
  note.set(.seriesUID, "1.2.9")
  var item = DataSet()
  item.set(
    .referencedInstances, items: [1, 2].map { DataSet([.referencedInstanceUID: "1.2.3.\($0)"]) })
  note.set(
    DicomTag(0x0040, 0xA043, .sq), items: [DataSet([.codeValue: "113037", .codingScheme: "DCM"])])
  note.set(DicomTag(0x0040, 0xA730, .sq), items: [item])
  return note
}
