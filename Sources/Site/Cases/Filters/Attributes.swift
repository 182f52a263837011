import Dicom
import Messages
import SiteMessages

/// The searchable attributes. To add one, append it to ``all`` (CONTRIBUTING.md).
extension Attribute {
  package static let modality = Attribute(
    "modality", title: "Modality", help: "Such as CT or MR.", tag: .modality,
    matching: .code { $0 }, mayLeave: true, summary: \DicomAttributes.modality)

  package static let plane = Attribute(
    "plane", title: "Plane", help: "axial, coronal, sagittal or oblique.", tag: nil,
    matching: .choice(ImagePlane.allCases.map(\.rawValue)) { $0.lowercased() }, mayLeave: true,
    summary: \DicomAttributes.plane)

  package static let sex = Attribute(
    "sex", title: "Sex", help: "F, M or O.", tag: .sex,
    matching: .choice(["F", "M", "O"], StandardValues.sex), mayLeave: true,
    summary: \DicomAttributes.sex)

  package static let institution = Attribute(
    "institution", title: "Institution", help: "The whole name of the place of the examination.",
    tag: DicomTag(0x0008, 0x0080, .lo), matching: .words, mayLeave: false)

  package static let all: [Attribute] = [
    modality,
    Attribute(
      "body_part", title: "Body part", help: "Such as CHEST.",
      tag: .bodyPart, matching: .code(StandardValues.bodyPart),
      mayLeave: true, summary: \DicomAttributes.bodyPart),
    plane,
    sex,
    Attribute(
      "referring_physician", title: "Referring physician",
      help: "The family name, alone or with given names.", tag: .referringPhysician,
      matching: .personName, mayLeave: false, summary: \DicomAttributes.referringPhysician),
    institution,
  ]
}
