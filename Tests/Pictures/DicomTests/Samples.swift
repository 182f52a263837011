@testable import Dicom

let pseudonymiser = Pseudonymiser(secret: Array(0..<32))
let syntaxes = [
  TransferSyntax.implicitLittleEndian, TransferSyntax.explicitLittleEndian,
  TransferSyntax.explicitBigEndian, TransferSyntax.deflated,
]
let sourceImages = DicomTag(0x0008, 0x2112, .sq)
let name = Array("MILLER".utf8)

/// A CT slice with the patient's name in many places.
func slice(
  _ syntax: String = TransferSyntax.explicitLittleEndian,
  change: (inout DataSet) -> Void = { _ in }
) -> [UInt8] {
  var set = DataSet([
    .classUID: DicomUID.storage + "2", .instanceUID: "1.2.777.3", .studyUID: "1.2.777.1",
    .patientName: "MILLER^Jörg", .patientID: "MILLER1", .birthDate: "19600302", .sex: "M",
    .studyDate: "20240301", .modality: "CT", .seriesDescription: "ax chest MILLER 02.03.60",
    .bodyPart: "MILLER", .seriesNumber: "MILLER", DicomTag(0x0009, 0x1001, .lo): "MILLER",
    DicomTag(0x0018, 0xEEEE, .lo): "MILLER", DicomTag(0x6000, 0x3000, .ow): "MILLER",
    DicomTag(0xFFFC, 0xFFFC, .ob): "MILLER",
  ])
  set.isBigEndian = syntax == TransferSyntax.explicitBigEndian
  set.set(
    sourceImages, items: [DataSet([.referencedInstanceUID: "1.2.777.3", .patientID: "MILLER"])])
  for (tag, value) in [DicomTag.rows: 2, .columns: 2, .bitsAllocated: 16] { set.set(tag, value) }
  set.set(.pixelData, bytes: Array(1...8) + name)
  change(&set)
  let header = DicomObject.header(classUID: "1.2", instanceUID: "1.2.777.3", transferSyntax: syntax)
  let body = set.encoded(transferSyntax: syntax)
  return name + Array(header[6...])
    + (syntax == TransferSyntax.deflated ? Deflate.compress(body) : body)
}

/// Frames by codec, with `text` in each place for comments.
func frames(_ text: [UInt8]) -> [Int: [UInt8]] {
  let parts = [
    50: ["ffd8fffe0008", "ffe10008", "ffe800076d72667801ffda000211ff0022ffd033fffe0008", "ffd9"],
    90: ["ff4fff640008", "ff90000a00000000001a0001ff640008", "ff931122ffd9"],
    91: [
      "0000000c6a5020200d0a870a0000000e786d6c20",
      "000000006a703263ff4fff90000a0000000000000001ff9311ff22ffd9",
    ],
  ]
  return parts.mapValues { $0.flatMap { ([UInt8](hex: $0) ?? []) + text } }
}

func compressed(_ codec: Int, _ fragments: [ArraySlice<UInt8>], count: Int = 1) -> [UInt8] {
  slice("1.2.840.10008.1.2.4.\(codec)") {
    if count > 1 { $0.set(.numberOfFrames, count) }
    $0[.pixelData] = .fragments([name[...]] + fragments)
  }
}

let hl7 = #"""
  MSH|^~\&|LAB||||20240305||ORU^R01|1|P|2.5
  PID|||7^^^A&1.2.3&ISO^MR~8||Albers^Anna^^^Dr||195807140830|F
  OBR|1|P1|A1||||20240304|||||||||||||||202403051200||SP|F
  OBX|1|CWE|DX||C71.1^Glioma^I10||||||F
  OBX|2|FT|TEXT||H\T\E stain\.br\Grade 4~Done||||||F
  OBX|3|TX|TEXT||wrong||||||W
  OBR|2|P2|A2||||||||||||||||||||||P
  OBX|1|TX|TEXT||preliminary
  OBR|3|P3|F3|||||||||||||||A3
  OBX|1|TX|TEXT||Normal
  MSH|^~\&|RIS||||20240305||ORM^O01|2|P|2.5
  OBR|1||A4
  DG1|1||R51^Headache^I10
  """#
