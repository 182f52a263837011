import Cases
import Dicom
import Enrollment
import ImagePipeline
import Imaging
import Messages
import RPC
import Similarity
import SiteMessages

/// A property of a series that a filter can ask for. Values are compared exactly.
struct Facet: Hashable, Sendable {
  enum Kind: String, Sendable {
    case everything, nothing, age, ageDecade, site, collection
    /// A key of an attribute's value; and an attribute whose value has not been read yet.
    case attribute, uncompared
    case patient, name, labelKey, label, consented, searchable, finding
    /// A series that searches know only by its key slices; and one that they omit as a mask,
    /// although its modality does not say so.
    case severalSlices, presumedMask
    /// A series of mosaics, which searches know only by their middle tiles.
    case mosaic
    /// The id of a patient, a study or a series. Another site can claim any id, so own and foreign
    /// ids are different kinds.
    case ownID, foreignID
  }

  let kind: Kind
  let value: String

  init(_ kind: Kind, _ value: String = "") {
    self.kind = kind
    switch kind {
    // Ids that differ in case belong to different patients.
    case .patient, .name: self.value = value
    default: self.value = value.lowercased()
    }
  }

  init(_ attribute: Attribute, key: String) {
    kind = .attribute
    value = "\(attribute.name)=\(key)"
  }

  /// Returns the facets of the attributes that a file's series states.
  static func attributes(of file: FileEntry, isOwn: Bool) -> [Facet] {
    var facets = Attribute.all.flatMap { attribute -> [Facet] in
      guard let values = attribute.values(of: file, isOwn: isOwn) else {
        return [Facet(.uncompared, attribute.name)]
      }
      return values.flatMap { attribute.matching.keys(ofStated: $0).sorted() }
        .map { Facet(attribute, key: $0) }
    }
    // A search also compares pictures that state no modality or no plane.
    for kind in [Attribute.modality, .plane] where kind.values(of: file, isOwn: isOwn) == [] {
      facets.append(Facet(kind, key: ""))
    }
    return facets
  }

  init(_ label: Label) {
    self =
      label.value.isEmpty
      ? Facet(.labelKey, label.key) : Facet(.label, "\(label.key)=\(label.value)")
  }

  /// Returns the facets that a file gives its series, besides attributes, labels and consent.
  static func all(of file: FileEntry) -> [Facet] {
    let metadata = file.metadata ?? FileMetadata()
    let dicom = file.shownDicom ?? DicomAttributes()
    var facets = [Facet(.everything), Facet(.site, file.site), Facet(.collection, file.collection)]
    let stated: [(Kind, String)] = [
      (.name, dicom.studyUid),
      (.name, dicom.seriesUid), (.name, dicom.accession),
      (.name, metadata.labels[Label.study] ?? ""),
    ]
    facets += stated.filter { !$1.isEmpty }.map { Facet($0, $1) }
    facets += file.findingPatientIDs.map { Facet(.patient, $0) }
    if metadata.noCase == Exclusion.mask.description, dicom.modality != "SEG" {
      facets.append(Facet(.presumedMask))
    }
    if metadata.noCase.isEmpty,
      file.attributes.contains(where: { $0.name == Attribute.mosaic.name })
    {
      facets.append(Facet(.mosaic))
    }
    if let years = dicom.ageYears {
      facets += [Facet(.age, "\(years)"), Facet(.ageDecade, "\(years / 10)")]
    }
    return facets
  }
}

/// Properties of a file for which a ranking may put it last.
struct Traits: OptionSet, Sendable {
  let rawValue: UInt8

  static let noModality = Traits(rawValue: 1)
  static let head = Traits(rawValue: 2)
  static let belowHead = Traits(rawValue: 4)
}

extension Traits {
  init(_ dicom: DicomAttributes) {
    self = dicom.modality.isEmpty ? .noModality : []
    let region = BodyRegion(
      describedBy: dicom.bodyPart, dicom.seriesDescription, dicom.studyDescription)
    if let region { insert(region == .head ? .head : .belowHead) }
  }
}

extension DicomAttributes {
  fileprivate var ageYears: UInt32? {
    let units: [Character: UInt32] = ["Y": 1, "M": 12, "W": 52, "D": 365]
    guard let unit = age.last.flatMap({ units[$0] }) else { return nil }
    return UInt32(age.dropLast()).map { $0 / unit }
  }
}
