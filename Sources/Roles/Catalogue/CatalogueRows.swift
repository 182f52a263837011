import Base
import ImagePipeline
import Messages

/// A series in a list.
package struct SeriesRow: Sendable {
  package let number: UInt32
  /// Its place in the order of all series, above 0.
  package let position: Int64
  package let entry: SeriesEntry
}

/// A file with its series.
package struct CatalogueSlice: Sendable {
  package let file: FileEntry
  package let seriesNumber: UInt32
  /// Without its central file.
  package let series: SeriesEntry
  /// The number of slices in the files before it.
  package let slicesBefore: UInt64
  /// Whether `file` has only what its pack says about it.
  package var isPartial = false
}

/// The columns of the table `files` from which a series is summarised.
struct FileRow {
  let row: Int64
  let slices: Int64
  let bytes: Int64
  let variant: Int64
  let report: Int64
  let count: Int
  let instance: UInt32
  let place: [UInt8]

  var isPack: Bool { place.isEmpty }

  func singleFile() throws -> SeriesOrder.File {
    SeriesOrder.File(
      row: row, slices: UInt32(clamping: slices),
      place: try SlicePlaces(decoding: place).decoded(instanceNumbers: [instance])[0])
  }
}

/// A pack as the catalogue keeps it.
struct CataloguePack {
  let image: FileEntry
  /// Only the count and the named files.
  let record: ObjectRecord

  private var tags: FileMetadata { image.tags ?? FileMetadata() }

  /// The files that are not removed, with their instance numbers.
  var visible: [(number: UInt32, instance: UInt32)] {
    let hidden = record.hiddenNumbers
    return zip(0..<record.fileCount, tags.instanceNumbers).filter { !hidden.contains($0.0) }
  }

  var named: [ObjectFile] { record.files.filter { $0.isVisible && ObjectID($0.objectID) != nil } }

  /// Stands for each set of labels that a visible file has.
  var variants: [FileEntry] {
    let visible = Set(visible.map(\.number))
    let exceptions = tags.fileLabels.map { $0.numbers.filter(visible.contains) }
    let numbers =
      exceptions.compactMap(\.first) + visible.subtracting(exceptions.joined()).prefix(1)
    return numbers.map { file(ObjectFile(number: $0)) }
  }

  func file(_ file: ObjectFile) -> FileEntry {
    var one = image
    (one.objectID, one.sealedBytes, one.tags) = (
      file.objectID, 0, image.tags?.narrowed(toFile: file.number)
    )
    return one
  }

  func namedFile(_ number: UInt32) -> FileEntry? { named.first { $0.number == number }.map(file) }

  /// The visible files.
  func files(in row: FileRow) -> [SeriesOrder.File] {
    let places = tags.slicePlaces
    let named = Set(named.map(\.number))
    return visible.map { number, _ in
      SeriesOrder.File(
        row: row.row, number: number, slices: row.slices > 0 ? 1 : 0, place: places[Int(number)],
        isNamed: named.contains(number))
    }
  }
}

/// A stored file or pack, with the names of the groups that it belongs to.
struct CatalogueFile {
  let id: ObjectID
  let image: FileEntry
  /// The number of its frames, or 0 if searches do not find it.
  var slices: UInt32
  var pack: CataloguePack?

  var tags: FileMetadata { image.tags ?? FileMetadata() }

  /// Owner and patient are part of the name, so equal UIDs cannot join the files of two of them.
  var studyName: [String] {
    guard let dicom = tags.dicom, !dicom.studyUid.isEmpty else { return [id.description] }
    return [image.owner, tags.patient.id, dicom.studyUid]
  }

  /// A file without a Series Instance UID is a series of its own.
  var seriesName: [String] {
    guard let uid = tags.dicom?.seriesUid, !uid.isEmpty else { return [id.description] }
    return studyName + [uid]
  }
}

/// Collects from the files of a series what filters and words can find.
struct SeriesTerms {
  var facets: Set<Facet> = []
  private(set) var texts: [String]
  /// What a viewer's search with wildcards can name, in lower case.
  let names: String
  private(set) var collections: Set<String> = []
  /// Each pair once, as far as they fit into an entry.
  private(set) var labels: [Label] = []
  private var labelBytes = 0

  private static let maximumLabelBytes = 64 << 10

  init(_ central: FileEntry) {
    let tags = central.tags ?? FileMetadata()
    let names = tags.dicom.map {
      [$0.patientName, $0.patientID, $0.accession, $0.studyDescription, $0.seriesDescription]
    }
    self.names = names?.joined(separator: "\n").lowercased() ?? ""
    texts =
      tags.dicom.map {
        [$0.modality, $0.plane, $0.bodyPart, $0.studyDescription, $0.seriesDescription]
      }
      ?? [tags.fileName]
    add(central)
  }

  mutating func add(_ image: FileEntry) {
    for label in image.tags?.labels ?? [] where !facets.contains(Facet(label)) {
      texts.append(label.value)
      labelBytes += label.key.utf8.count + label.value.utf8.count + 16
      if labelBytes <= Self.maximumLabelBytes { labels.append(label) }
    }
    collections.insert(image.collection)
    facets.formUnion(Facet.all(of: image))
  }
}
