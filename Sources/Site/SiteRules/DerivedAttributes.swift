import Base
import Cases
import Dicom
import Messages
import SiteMessages

/// The derived row of a series has the searchable attributes that the summaries of its objects
/// lack (docs/formats/rows.md#derived-attributes).
extension DerivedAttributes: TypedValue {
  public static let rowType = RowType(2, of: Self.self, effect: .attached, history: .none)

  /// The token of the rows that have all attributes of this version, from the present files.
  package static let mark = rowType.mark(ofVersion: Attribute.versionOfRows)

  /// The most values of one attribute, and the most bytes of each. Each record of the series
  /// carries the row.
  private static let maximumValues = 4
  private static let maximumBytes = 256

  public var shared: DerivedAttributes? {
    let leaving = attributes.filter {
      $0.name == Attribute.mosaic.name || Attribute(named: $0.name)?.mayLeave == true
    }
    return leaving.isEmpty ? nil : DerivedAttributes(attributes: leaving)
  }

  /// Reads the attributes of a file. A file that is no DICOM file has no values.
  package init(reading set: DataSet?, _ declared: [Attribute] = Attribute.derived) {
    self.init()
    attributes = declared.map { attribute in
      let text = attribute.tag.flatMap { set?.string($0) } ?? ""
      let values = text.split(separator: "\\").prefix(Self.maximumValues).map {
        String($0).shortened(toBytes: Self.maximumBytes)
      }
      return AttributeValues(name: attribute.name, values: Set(values).sorted())
    }
    attributes.insert(contentsOf: set.map(PictureSetup.attributes) ?? [], at: 0)
    if let entry = set.flatMap({ Acquisition(reading: $0).entry }) { attributes.append(entry) }
    if let age = set.flatMap(PatientAge.respelt) {
      attributes.append(AttributeValues(name: Attribute.respeltAge.name, values: [age]))
    }
    if let mosaic = set.flatMap(Mosaic.init) {
      attributes.append(AttributeValues(name: Attribute.mosaic.name, values: ["\(mosaic.slices)"]))
    }
  }

  /// Joins the attributes of several files. If there are too many values, those of the first files
  /// stay.
  package init(joining files: [DerivedAttributes]) {
    self = files.first ?? DerivedAttributes(reading: nil)
    for other in files.dropFirst() {
      varies = varies || other.varies || other.attributes != files[0].attributes
      for at in attributes.indices {
        let known = attributes[at].values
        let more = other.attributes.first { $0.name == attributes[at].name }?.values ?? []
        let all = known + more.filter { !known.contains($0) }
        attributes[at].values = all.prefix(Self.maximumValues).sorted()
      }
    }
  }
}
