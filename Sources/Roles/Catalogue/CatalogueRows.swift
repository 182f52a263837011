import Base
import Cases
import ImagePipeline
import Messages
import SiteMessages

/// One series in a page of a list from the catalogue: its description, the number by which the
/// catalogue identifies it, and its position in the list.
package struct SeriesRow: Sendable {
  package let number: UInt32
  /// The place of the series in this index, which is above 0. A scan goes on after it.
  package let position: Int64
  package var entry: SeriesEntry
  /// The middle file of the series if the catalogue does not know that file's id; otherwise nil.
  /// Lists show a series by its middle file, `entry.central`. If this value is not nil, that field
  /// has the nearest file with a known id as a substitute.
  package var unnamedCentral: CatalogueFile?
}

/// A file in the catalogue: its description for lists of files, the id of its object, and its
/// number in that object.
package struct CatalogueFile: Sendable {
  package let object: ObjectID
  package let number: UInt32
  package var entry: FileEntry
  /// Whether the catalogue's description of the file lacks its name, size, digest and instance UID.
  /// That is so for an object with several files, which has these values only in its shadows.
  package var isPartial: Bool

  package init(object: ObjectID, number: UInt32, entry: FileEntry, isPartial: Bool) {
    self.object = object
    self.number = number
    self.entry = entry
    self.isPartial = isPartial
  }
}

/// A box that a person has drawn and labelled on a frame of a stored file.
package struct MarkedFinding: Sendable {
  package let file: CatalogueFile
  package let label: Label
  package let box: PictureRegion
  /// The index of the frame on which the box is drawn, counted from 0.
  package let frame: UInt32
}

/// The series of a file, and the file's place among the slices of that series.
package struct CatalogueSlice: Sendable {
  package let seriesNumber: UInt32
  /// The catalogue's description of the file's series. Its field `central`, which otherwise
  /// describes the middle file of the series, is not set.
  package let series: SeriesEntry
  /// The number of slices in the files that come before this file in its series.
  package let slicesBefore: UInt64
}

/// The columns of the table `objects` from which a series is summarised.
struct ObjectRow {
  let row: Int64
  let bytes: Int64
  let variant: Int64
  let storedAtMilliseconds: Int64
  /// The hashes of the object's reports.
  let reports: String
  let files: [SeriesOrder.File]
}

/// Collects from the objects of a series what filters and words can find.
struct SeriesTerms {
  var facets: Set = [Facet(.consented)]
  /// A line that describes the examination, and then the values of labels.
  private(set) var texts: [String]
  /// The names and descriptions that a viewer's search with wildcards can match, in lower case. The
  /// first line is ``SeriesTexts/names``.
  let names: String
  private(set) var collections: Set<String> = []
  /// The labels that apply to some file, each pair once. Only these match filters.
  private(set) var applying: [Label] = []
  /// The labels of all levels, as far as they fit into an entry.
  private(set) var labels: [Label] = []
  private var encodedLabels: Set<[UInt8]> = []
  private var labelBytes = 0
  private let study: StudyValues?

  private static let maximumLabelBytes = 64 << 10

  init(_ central: FileEntry, in study: StudyValues?, isOwn: Bool) {
    self.study = study
    let metadata = central.inStudy(study).metadata ?? FileMetadata()
    let dicom = metadata.dicom ?? DicomAttributes()
    let stated = [
      isOwn ? dicom.patientName : "", dicom.patientID, metadata.labels[Label.patient] ?? "",
    ]
    let isMisfiled =
      central.correctedAlias != nil && !central.findingPatientIDs.contains(metadata.patient.id)
    let ownAccession = central.metadata?.dicom?.accession ?? ""
    let accessions = [dicom.accession] + (ownAccession == dicom.accession ? [] : [ownAccession])
    let identifying =
      (isMisfiled ? [] : stated) + accessions
      + (central.patient?.aliases.flatMap { [$0.name, $0.id] } ?? [])
    let lines = [
      identifying.joined(separator: "\t"), isOwn ? "" : dicom.patientName, dicom.studyDescription,
      dicom.seriesDescription,
    ]
    names = lines.joined(separator: "\n").lowercased()
    let title =
      metadata.dicom.map {
        [$0.modality, $0.plane, $0.bodyPart, $0.studyDescription, $0.seriesDescription]
      }
      ?? [metadata.fileName]
    texts = [title.flatMap { $0.split(whereSeparator: \.isNewline) }.joined(separator: "; ") + ";"]
  }

  mutating func add(_ object: CatalogueObject) {
    let common = object.common.inStudy(study)
    // One study can have been made for several orders.
    if let accession = object.common.metadata?.dicom?.accession, !accession.isEmpty {
      facets.insert(Facet(.name, accession))
    }
    collections.insert(common.collection)
    facets.formUnion(Facet.all(of: common))
    facets.formUnion(Facet.attributes(of: common, isOwn: object.isOwn))
    if common.withheld { facets.remove(Facet(.consented)) }
    for id in [common.patientID, common.studyID, common.seriesID] {
      facets.insert(Facet(object.isOwn ? .ownID : .foreignID, id.hex))
    }
    let ofSeries = common.metadata?.labels ?? []
    show(ofSeries)
    if object.fileLabels.count < object.layout.visibleCount { makeFindable(ofSeries) }
    for file in object.layout.named {
      guard let own = object.fileLabels[file.id] else { continue }
      show(own)
      if own.contains(where: { $0.box != nil }) { facets.insert(Facet(.finding)) }
      makeFindable(object.labels(of: file.id))
    }
    show(object.overridden)
  }

  private mutating func makeFindable(_ labels: [Label]) {
    for label in labels where facets.insert(Facet(label)).inserted {
      facets.insert(Facet(.labelKey, label.key))
      texts.append(label.value)
      applying.append(label)
    }
  }

  private mutating func show(_ stored: [Label]) {
    for label in stored where !label.value.isEmpty && labelBytes < Self.maximumLabelBytes {
      let encoded = label.encoded()
      guard encodedLabels.insert(encoded).inserted else { continue }
      labelBytes += encoded.count + 4
      labels.append(label)
    }
  }
}
