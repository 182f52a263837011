import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct DicomReportTests {
  @Test func aStructuredReportBecomesLines() throws {
    var finding = DataSet([.textValue: "No\u{1B} mass"])
    var size = DataSet()
    var measured = DataSet([.numericValue: "4"])
    measured.set(.units, items: [DataSet([.codeValue: "mm"])])
    size.set(.measuredValue, items: [measured])
    finding.set(.conceptName, items: [DataSet([.codeMeaning: "Finding"])])
    finding.set(.content, items: [size])
    var report = DataSet([.classUID: DicomUID.storage + "88.22"])
    report.set(.content, items: [finding])
    #expect(try DicomObject(report.file()).report()?.text == "Finding: No mass\n4 mm")
  }

  @Test func theDrawingsOfAViewerAreNoReport() throws {
    var measured = DataSet([.classUID: DicomUID.storage + "88.34"])
    measured.set(.conceptName, items: [DataSet([.codeValue: "126000"])])
    measured.set(.content, items: [DataSet([.textValue: "A lesion in the liver"])])
    var drawn = measured
    var dumped = measured
    drawn.set(.conceptName, items: [])
    drawn.set(.content, items: [DataSet([.valueType: "SCOORD"]), DataSet([.textValue: "Length"])])
    dumped.set(.conceptName, items: [])
    dumped.set(.content, items: [DataSet([.textValue: #"{"tool": "Length", "x": 1}"#])])
    for set in [measured, drawn, dumped] { #expect(try DicomObject(set.file()).report() == nil) }
  }

  @Test func keyImagesAreNoRejection() throws {
    var note = DataSet([.classUID: DicomUID.storage + "88.59"])
    var image = DataSet()
    image.set(.referencedInstances, items: [DataSet([.referencedInstanceUID: "1.2"])])
    note.set(.content, items: [image, image])
    let rejection = RejectionNote(reason: .patientSafety, instanceUIDs: ["1.2"])
    for (code, expected) in ["113037": rejection, "113000": nil] {
      note.set(.conceptName, items: [DataSet([.codeValue: code, .codingScheme: "DCM"])])
      #expect(try DicomObject(note.file()).rejectionNote == expected)
    }
  }

  @Test(arguments: [
    ("1\\0\\0\\0\\1\\0", ImagePlane.axial), ("1\\0\\0\\0\\0.87\\-0.5", .axial),
    ("1\\0\\0\\0\\0\\-1", .coronal), ("0\\1\\0\\0\\0\\-1", .sagittal),
    ("1\\0\\0\\0\\0.71\\0.71", .oblique), ("0\\0\\0\\0\\0\\0", nil), ("1\\0\\0\\0\\nan\\0", nil),
    ("1\\0", nil),
  ]) func theOrientationGivesThePlane(cosines: String, plane: ImagePlane?) {
    let slice = DataSet([DicomTag(0x0020, 0x0037, .ds): cosines])
    var group = DataSet()
    var enhanced = DataSet()
    group.set(DicomTag(0x0020, 0x9116, .sq), items: [slice])
    enhanced.set(DicomTag(0x5200, 0x9230, .sq), items: [DataSet(), group, DataSet()])
    #expect(ImagePlane(of: slice) == plane && ImagePlane(of: enhanced) == plane)
  }
}
