import Base
import Dicom
import Messages
import SiteMessages

/// A DICOM attribute by which people filter series (docs/design/site.md#the-index).
///
/// The option, the parameter, the page's filter, the key in JSON, the catalogue's index and the
/// stored row all follow from the declaration in ``all``.
package struct Attribute: Sendable {
  package typealias SummaryField = any KeyPath<DicomAttributes, String> & Sendable

  /// The name of the parameter, the JSON key and the Python keyword. The option has hyphens.
  package let name: String
  /// The heading on the page.
  package let title: String
  /// One sentence for the help and for openapi.yaml.
  package let help: String
  /// The tag, or nil if the summary computes the value.
  package let tag: DicomTag?
  package let matching: Matching
  /// Whether other sites and researchers may get the value. Pseudonymisation must then keep it.
  package let mayLeave: Bool
  /// The field of an object's summary with the value. Nil: the series' derived row has the value.
  package let summary: SummaryField?

  package init?(named name: String) {
    guard let known = Self.all.first(where: { $0.name == name }) else { return nil }
    self = known
  }

  package init(
    _ name: String, title: String, help: String, tag: DicomTag?,
    matching: Matching, mayLeave: Bool, summary: SummaryField? = nil
  ) {
    self.name = name
    self.title = title
    self.help = mayLeave ? help : help + " Only at the own site, and not for researchers."
    self.tag = tag
    self.matching = matching
    self.mayLeave = mayLeave
    self.summary = summary
  }

  /// Whether the values are names or words, and not few codes.
  package var isFreeText: Bool {
    switch matching {
    case .words, .personName: true
    case .code, .choice: false
    }
  }

  /// The attributes that the derived row of a series has.
  package static let derived = all.filter { $0.summary == nil }

  /// The age of files that spell it in another way than DICOM does. The summaries of version
  /// 1.0.0-rc.1 lack such an age, so the derived row has it.
  package static let respeltAge = Attribute(
    "age", title: "Age", help: "", tag: .age, matching: .words, mayLeave: false)

  /// The number of tiles, if the files are Siemens mosaics. No summary says that they are.
  package static let mosaic = Attribute(
    "mosaic", title: "Mosaic", help: "", tag: nil, matching: .words, mayLeave: true)

  /// A number that changes with the declarations of the derived attributes, so that owners then
  /// read all stored series again.
  package static let versionOfRows = version(
    of: derived + [respeltAge, mosaic, PictureSetup.device, PictureSetup.projection]
      + [Acquisition.attribute])

  /// A number that changes with any declaration, so that users' daemons then fill a new index.
  package static let versionOfIndex = version(of: all)

  package static func version(of attributes: [Attribute]) -> Int {
    let lines = attributes.map {
      "\($0.name) \($0.tag?.number ?? 0) \($0.matching.name) \($0.mayLeave)"
    }
    return Int(UInt32(bigEndian: sha256(Array(lines.joined(separator: "\n").utf8)), at: 0) ?? 0)
  }

  /// Returns the values that a file's series states, or nil if they have not been read yet.
  ///
  /// - Parameter isOwn: whether the file is of the reader's site.
  package func values(of file: FileEntry, isOwn: Bool) -> [String]? {
    guard let dicom = tag == .sex ? file.shownDicom : file.metadata?.dicom,
      mayLeave || isOwn && file.metadata?.pseudonymised == false
    else { return [] }
    guard let summary else { return file.attributes.first { $0.name == name }?.values }
    let value = dicom[keyPath: summary]
    return value.isEmpty ? [] : [value]
  }
}

extension SeriesFilter {
  /// Accesses the values that the filter accepts for an attribute. With none, it accepts all.
  package subscript(attribute: Attribute) -> [String] {
    get {
      attributes.filter { $0.name == attribute.name }.flatMap(\.values)
    }
    set {
      attributes.removeAll { $0.name == attribute.name }
      if newValue.isEmpty { return }
      attributes.append(AttributeCondition(name: attribute.name, values: newValue))
    }
  }

  package var modalities: [String] {
    get { self[.modality] }
    set { self[.modality] = newValue }
  }

  package var planes: [String] {
    get { self[.plane] }
    set { self[.plane] = newValue }
  }

  /// Returns this filter with the values that it accepts for an attribute.
  package func with(_ attribute: Attribute, _ values: [String]) -> SeriesFilter {
    var filter = self
    filter[attribute] = values
    return filter
  }
}
