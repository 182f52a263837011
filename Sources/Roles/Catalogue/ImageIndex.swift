import Base
import Enrollment
import ImageCipher
import ImagePipeline
import Keys
import Messages
import RPC
import Similarity

/// The descriptors and the catalogue of all images that a user can open. Changes from the masters
/// fill both.
///
/// It has a thread of its own, because the catalogue blocks. After an error it must be discarded.
package actor ImageIndex {
  /// How many images the index has.
  package struct Counts: Sendable {
    /// Images that a search can find.
    package var searchable = 0
    /// Images without a descriptor that can be decrypted.
    package var others = 0
    /// Those of the others that have no picture, such as reports.
    package var withoutPictures = 0
    /// Pictures whose descriptors cannot be decrypted.
    package var unreadablePictures: UInt64 = 0
    /// The records that cannot be opened, by the site of their owner.
    package var unopened: [String: Int] = [:]
    /// Images that wait for the index's encoder.
    package var toEmbed = 0
    /// Whether images were left out, because too many of them cannot be decrypted.
    package var isFull = false

    package init() {}
  }

  /// In the order of preference.
  package nonisolated let codeSpaces: [String]
  /// The encoder whose embeddings it keeps, or 0.
  package nonisolated let encoder: UInt64
  private let thread = SerialThread()
  private var tables: SpaceTables
  private var engine: (any Catalogue)?
  private var counts = Counts()
  private var toEmbed: Set<ImageID> = []
  /// The number of visible files of each pack.
  private var packs: [ImageID: Int] = [:]
  private var ledger = LabelLedger()
  /// The images with a part that cannot be decrypted, and the number of such pictures.
  private var unreadable: [ImageID: UInt64] = [:]
  private var unopenedSites: [ImageID: String] = [:]
  /// Invariant: every image of the catalogue is here or in `tables`.
  private var others: [ImageID: Bool] = [:]
  /// Limits the memory, because a malicious master could send any number of images.
  private static let maximumUnreadable = 1_000_000
  /// The masters' limit for a record (docs/formats/replicated-log.md).
  private static let maximumPictures = 64

  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    thread.asUnownedSerialExecutor()
  }

  package init(codeSpaces: [String], encoder: UInt64 = 0) {
    (self.codeSpaces, self.encoder) = (codeSpaces, encoder)
    tables = SpaceTables(codeSpaces: codeSpaces)
  }

  deinit { thread.stop() }

  // MARK: Changes

  /// Applying a change twice has no effect.
  package func apply(_ changes: [ImageChange], keys: KeyRing) throws -> Counts {
    let (opener, descriptors) = (ImageOpener(keys: keys), DescriptorOpener(keys))
    for change in changes {
      guard let id = ImageID(change.imageID) else { continue }
      try remove(id)
      // A record that is only sealed anew stays in its heads.
      var labels: [Label] = []
      defer { ledger.set(labels, of: id) }
      guard let record = change.record, record.imageID == change.imageID else { continue }
      let image = opener.entry(for: record)
      if image.tags == nil, unreadable.count >= Self.maximumUnreadable {
        counts.isFull = true
        continue
      }
      try insert(record, id, image, descriptors)
      guard encoder != 0, tables.contains(id) else { continue }
      if record.coding.encoder != encoder {
        toEmbed.insert(id)
      } else if !record.withheld, record.pictures.contains(where: { !$0.sealedEmbedding.isEmpty }) {
        labels = image.tags?.labels(sharedBy: record.pictures) ?? []
      }
    }
    counts.toEmbed = toEmbed.count
    return counts
  }

  private func remove(_ id: ImageID) throws {
    let isWithoutPictures = others.removeValue(forKey: id)
    guard isWithoutPictures != nil || tables.contains(id) else { return }
    count(-(packs.removeValue(forKey: id) ?? 1), isWithoutPictures: isWithoutPictures)
    counts.unreadablePictures -= unreadable.removeValue(forKey: id) ?? 0
    if let site = unopenedSites.removeValue(forKey: id) { counts.unopened[site]? -= 1 }
    tables.remove(id)
    toEmbed.remove(id)
    try catalogue().remove(id)
  }

  /// - Parameter isWithoutPictures: nil for files that a search can find.
  private func count(_ files: Int, isWithoutPictures: Bool?) {
    if isWithoutPictures == nil { counts.searchable += files } else { counts.others += files }
    if isWithoutPictures == true { counts.withoutPictures += files }
  }

  private func insert(
    _ record: ImageRecord, _ id: ImageID, _ image: OwnImage, _ opener: DescriptorOpener
  ) throws {
    let pictures = record.pictures.prefix(Self.maximumPictures)
    var pack: CataloguePack?
    if record.isPack {
      packs[id] = record.visibleFiles
      let files = Array(record.files.prefix(PackLimits.files))
      pack = CataloguePack(
        image: image, record: ImageRecord(fileCount: record.fileCount, files: files))
    }
    let slices =
      pictures.isEmpty ? 0 : packs[id].map(UInt32.init) ?? max(1, image.tags?.frames ?? 1)
    let place = SeriesPlace(
      series: try catalogue().insert(
        CatalogueFile(id: id, image: image, slices: slices, pack: pack)),
      plane: Condition.number(ofPlane: image.tags?.dicom?.plane ?? ""),
      traits: Traits(image.tags?.dicom ?? DicomTags()).rawValue)
    var failures: UInt64 = 0
    for picture in pictures {
      do throws(SealedRecordError) {
        try tables.insert(
          picture, of: id, in: record.collectionName, at: place, encoder: encoder, opener: opener)
      } catch { failures += 1 }
    }
    if failures > 0 || image.tags == nil { unreadable[id] = failures }
    counts.unreadablePictures += failures
    if image.tags == nil {
      let site = record.collectionName.site.shortened(toBytes: 63)
      unopenedSites[id] = site
      counts.unopened[site, default: 0] += 1
    }
    if !tables.contains(id) { others[id] = pictures.isEmpty }
    count(packs[id] ?? 1, isWithoutPictures: others[id])
  }

  private func catalogue() throws -> any Catalogue {
    let catalogue = try engine ?? SQLiteCatalogue()
    engine = catalogue
    return catalogue
  }

  private func committed() throws -> any Catalogue {
    let catalogue = try catalogue()
    try catalogue.commit()
    return catalogue
  }

  /// Does the work now that the next read would do first.
  package func commit() throws { _ = try committed() }

  // MARK: Reads

  /// The pictures of the series that meet the condition, as they are now.
  package func pictures(meeting condition: Condition) throws -> SearchedPictures {
    let series = condition.admitsAll ? nil : try committed().numbers(meeting: condition)
    return tables.pictures(
      in: SearchScope(
        series: series, planes: condition.planes, doubted: condition.doubted.rawValue))
  }

  /// A picture of the image, or nil if searches do not find it.
  package func picture(of id: ImageID) -> DescriptorSet.Entry? { tables.entries(of: id).first }

  package var labelStamps: [String: LabelLedger.Stamp] { ledger.stamps }

  /// The key slices that have a label of this key, in the order of their ids, which are random. It
  /// stops when there are enough for a head.
  package func labelledPictures(of key: String, without owners: Set<String>) -> (
    LabelLedger.Stamp, [LabelledPicture]
  )? {
    guard let stamp = ledger.stamps[key], let values = ledger.values[key] else { return nil }
    var (pictures, numbers): ([LabelledPicture], [String: Int]) = ([], [:])
    for (id, value) in values.sorted(by: { $0.key < $1.key })
    where pictures.count < Head.maximumPictures {
      if !owners.isEmpty, owners.contains((try? slice(id))?.file.owner ?? "") { continue }
      let label = numbers[value] ?? numbers.count
      numbers[value] = label
      for entry in tables.entries(of: id) {
        guard let embedding = entry.embedding else { continue }
        pictures.append(
          LabelledPicture(
            embedding: embedding, descriptor: entry.descriptor, patient: entry.patient, label: label
          ))
      }
    }
    return (stamp, pictures)
  }

  /// The latest studies come first, and series without a date last.
  /// - Parameter position: that of the last row of the previous page, or 0.
  package func series(meeting condition: Condition, after position: Int64 = 0, limit: Int) throws
    -> [SeriesRow]
  {
    try committed().series(meeting: condition, after: position, limit: limit)
  }

  package func counts(meeting condition: Condition) throws -> FilterCounts {
    try committed().counts(meeting: condition)
  }

  /// Files and packs in the order of their instance numbers, without their reports.
  package func files(ofSeries number: UInt32, from offset: Int, limit: Int) throws -> [OwnImage] {
    try committed().files(ofSeries: number, from: offset, limit: limit)
  }

  /// Those of the files that the catalogue has.
  package func files(_ ids: [ImageID]) throws -> [OwnImage] {
    let catalogue = try committed()
    return try ids.compactMap(catalogue.file)
  }

  /// Those of the images that belong to another site.
  package func images(_ ids: [ImageID], outside site: String) throws -> [ImageID] {
    try files(ids).filter { Identity.site(of: $0.owner) != site }.compactMap { ImageID($0.imageID) }
  }

  package func slice(_ id: ImageID) throws -> CatalogueSlice? { try committed().slice(id) }

  package var hasPacks: Bool { !packs.isEmpty }

  package func isPack(_ id: ImageID) -> Bool { packs[id] != nil }

  /// The id of the file that has a picture: the image itself, or a file of that pack.
  package func file(at frame: UInt32, of id: ImageID) throws -> ImageID? {
    try isPack(id) ? committed().fileID(frame, ofPack: id) : id
  }

  /// - Parameter file: its description; nil finds a key slice.
  package func slice(_ number: UInt32, ofPack id: ImageID, file: OwnImage? = nil) throws
    -> CatalogueSlice?
  {
    try committed().slice(number, ofPack: id, file: file)
  }

  package func slices(_ ids: [ImageID]) throws -> [CatalogueSlice?] { try ids.map(slice) }
}

extension ImageIndex {
  package init(for models: ModelSet) {
    self.init(codeSpaces: models.searchedSpaces, encoder: models.encoder?.id ?? 0)
  }

  /// Whether it has the descriptors and embeddings of these models.
  package nonisolated func suits(_ models: ModelSet) -> Bool {
    codeSpaces == models.searchedSpaces && encoder == models.encoder?.id ?? 0
  }
}
