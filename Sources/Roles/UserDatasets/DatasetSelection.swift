import Base
import Cases
import Catalogue
import Dicom
import Messages
import RPC
import Similarity
import SiteMessages
import SiteRules
import UserCore

/// Finds the series that a data set takes, with their files and labels of this moment.
struct DatasetSelection: Sendable {
  /// A case that has no number and no part yet.
  struct Candidate: Sendable {
    var value: DatasetCase
    let patient: PatientID
    /// The patients with whom a merge is proposed.
    let doubted: [PatientID]
  }

  private enum Outcome: Sendable {
    case taken(Candidate, pictures: [DescriptorSet.Entry])
    case leftOut(DatasetGap)
    case waiting
  }

  private(set) var candidates: [Candidate] = []
  private(set) var gaps: [DatasetGap: Int] = [:]
  /// The series whose pixels wait for their check.
  private(set) var waiting: [[UInt8]] = []
  /// The pictures of the candidates, and of earlier cases. An item is a place in `owners`.
  private(set) var copies = NearCopies()
  /// The number of the patient of each series in `copies`.
  private(set) var owners: [Int] = []
  private(set) var unembedded = 0
  /// The number of each patient, counted from 0.
  private(set) var people: [PatientID: Int] = [:]

  private let set: Dataset
  private let release: SeriesRelease
  /// The most pictures of one series that are compared.
  private var share = 1

  /// The most pictures that are compared in all, and of one series.
  private static let pictureBudget = 2_000_000
  private static let picturesOfSeries = 64
  /// The room for the value of a row.
  private static let maximumCaseBytes = 60 << 10

  /// - Parameter caller: the catalogue in which the caller's filter selects.
  init(
    for set: Dataset, filter: SeriesFilter, ids: [[UInt8]], in caller: CatalogueView,
    release: SeriesRelease
  ) async throws {
    self.set = set
    self.release = release
    let rows = try await select(filter, ids: ids, in: caller)
    share = max(1, min(Self.picturesOfSeries, Self.pictureBudget / max(1, rows.count)))
    let outcomes = rows.loading { [self] in try await examine($0) }
    for try await (row, outcome) in outcomes {
      switch outcome {
      case .leftOut(let gap): gaps[gap, default: 0] += 1
      case .waiting: waiting.append(row.series.bytes)
      case .taken(let candidate, let pictures): add(candidate, pictures)
      }
    }
  }

  private mutating func add(_ candidate: Candidate, _ pictures: [DescriptorSet.Entry]) {
    add(pictures, of: candidate.patient)
    if pictures.allSatisfy({ $0.embedding == nil }) { unembedded += 1 }
    candidates.append(candidate)
  }

  private mutating func add(_ pictures: [DescriptorSet.Entry], of patient: PatientID) {
    let person = people[patient] ?? people.count
    people[patient] = person
    for picture in pictures {
      copies.add(
        picture.descriptor, embedding: picture.embedding, encoder: picture.place.encoder,
        item: owners.count, person: person)
    }
    owners.append(person)
  }

  /// Adds the patient of a case that only an earlier version has, with its pictures if the
  /// catalogue has them. A model may have learned from it, so its copies belong in its part.
  mutating func add(earlier one: DatasetCase, of patient: PatientID) async throws {
    add(chosen(among: try await release.pictures(ofSeries: one.seriesID)), of: patient)
  }

  // MARK: Series

  /// A selected series, with a file by which each catalogue finds it.
  private struct Row: Sendable {
    let series: SeriesID
    let central: FileID
  }

  /// Returns the own site's matching series in the order of their ids, which no later upload or
  /// label changes.
  private mutating func select(_ filter: SeriesFilter, ids: [[UInt8]], in caller: CatalogueView)
    async throws -> [Row]
  {
    var open = filter
    open.consented = false
    let whole = try await caller.narrowed(caller.access.condition(open), to: filter.ids)
    let uncompared = try await caller.index.coverage(of: filter, whole)?.uncomparedSeries ?? 0
    if uncompared > 0, ids.isEmpty { gaps[.uncompared] = Int(uncompared) }
    var found: [SeriesID: FileID] = [:]
    var foreign: Set<[UInt8]> = []
    let step = CatalogueView.maximumNamed
    for start in stride(from: 0, to: max(1, ids.count), by: step) {
      let named = try await subjects(Array(ids[start...].prefix(step)), in: caller)
      let condition = ids.isEmpty ? whole : try await caller.index.narrowed(whole, to: named)
      var unseen = Set(named.map(\.bytes))
      var position: Int64 = 0
      while case let page = try await release.select(condition, in: caller.index, after: position),
        let last = page.last
      {
        for one in page {
          unseen.subtract([one.patient, one.study, one.series])
          if !one.isOwn {
            foreign.insert(one.series)
          } else if let series = SeriesID(one.series), let file = FileID(one.central) {
            found[series] = file
          } else {
            gaps[.damaged, default: 0] += 1
          }
        }
        guard found.count <= Dataset.maximumCases else {
          throw RPCError(.outOfRange, "a data set has at most \(Dataset.maximumCases) cases")
        }
        position = last.position
      }
      if !unseen.isEmpty { gaps[.notSelected, default: 0] += unseen.count }
    }
    if !foreign.isEmpty { gaps[.otherSite] = foreign.count }
    return found.map(Row.init).sorted { $0.series < $1.series }
  }

  /// Returns the subjects that ids name. A file stands for its series.
  private mutating func subjects(_ ids: [[UInt8]], in caller: CatalogueView) async throws
    -> [Subject]
  {
    var subjects: [Subject] = []
    for id in ids {
      var subject = Subject(id)
      if case .file(let file) = subject {
        subject = Subject(try await caller.file(file)?.entry.seriesID ?? [])
      }
      if let subject { subjects.append(subject) } else { gaps[.notSelected, default: 0] += 1 }
    }
    return subjects
  }

  // MARK: Files

  private func examine(_ row: Row) async throws -> Outcome {
    try Task.checkCancellation()
    let series: SeriesRelease.Series
    switch try await release.series(with: row.central) {
    case .success(let admitted): series = admitted
    case .failure(.changed): return .leftOut(.changed)
    case .failure(.damaged): return .leftOut(.damaged)
    case .failure(.withheld): return .leftOut(.withheld)
    case .failure(.inDoubt): return .leftOut(.inDoubt)
    case .failure(.refused): return .leftOut(.gate)
    case .failure(.unchecked): return .waiting
    }
    var files = series.files
    if let lost = files.first(where: \.isUnreadable) {
      throw RPCError(.notEnoughShadows, "file \(lost.fileID.shortID) cannot be read now")
    }
    guard files.allSatisfy({ $0.problem.isEmpty && $0.metadata?.defect.isEmpty == true }) else {
      return .leftOut(.damaged)
    }
    files.removeAll { $0.metadata?.width == 0 }
    if files.isEmpty { return .leftOut(.noPictures) }
    let places = files.map { $0.metadata?.filePlace ?? SlicePlace() }
    guard SeriesGeometry(places).missingSlices.isEmpty else { return .leftOut(.incomplete) }
    var value = describe(files, of: series)
    value.painting = DatasetCase.digestOfPainting(
      by: files.compactMap { series.permits[$0.fileID] })
    guard files.count <= DatasetRows.maximumFiles,
      value.encodedByteCount - value.files.count <= Self.maximumCaseBytes
    else { return .leftOut(.tooLarge) }
    guard try await release.admits(diagnoses: [value.allDiagnoses])[0] else {
      return .leftOut(.gate)
    }
    return .taken(
      Candidate(value: value, patient: series.patient, doubted: series.doubted),
      pictures: chosen(among: try await release.pictures(of: series)))
  }

  /// Describes a case by the pictures of its series, which are not empty.
  private func describe(_ files: [FileEntry], of series: SeriesRelease.Series) -> DatasetCase {
    var value = DatasetCase(seriesID: series.id, files: files.flatMap(\.fileID))
    value.central = UInt32(files.firstIndex { $0.fileID == series.central } ?? 0)
    var targets: Set<String> = []
    for (at, file) in files.enumerated() {
      var own: [Label] = []
      for label in file.metadata?.labels ?? []
      where ![Label.report, Label.patient].contains(label.key) && !label.value.isEmpty {
        let plain = Label(
          key: label.key, value: label.value, frameNumber: label.frameNumber, box: label.box)
        if label.key == set.target { targets.insert(label.value) }
        if label.hasPlace || label.level == .file && files.count > 1 {
          own.append(plain)
        } else if !value.labels.contains(plain) {
          value.labels.append(plain)
        }
      }
      if !own.isEmpty { value.fileLabels.append(DatasetFileLabels(file: UInt32(at), labels: own)) }
      value.slices &+= max(1, file.metadata?.frames ?? 1)
    }
    value.targets = targets.sorted()
    value.lacksTargets = series.lacksDiagnoses && set.target == Label.diagnosis && !targets.isEmpty
    let metadata = files[Int(value.central)].metadata ?? FileMetadata()
    value.format = metadata.format
    let plain = [TransferSyntax.explicitLittleEndian, TransferSyntax.implicitLittleEndian]
    value.isCompressed = files.compactMap(\.metadata?.dicom).contains {
      !plain.contains($0.transferSyntax)
    }
    value.modality = metadata.dicom?.modality ?? ""
    value.year = UInt32((metadata.dicom?.studyDate ?? "").prefix(4)) ?? 0
    value.device = series.device
    value.site = series.institution
    return value
  }

  /// Returns key slices first. The order depends only on the pictures, so two copies of a series
  /// give the same ones.
  private func chosen(among pictures: [DescriptorSet.Entry]) -> [DescriptorSet.Entry] {
    let keyed = pictures.map { picture in
      let hash = UInt64(Checksum.crc32c(picture.descriptor.bytes))
      return (key: hash + (picture.embedding == nil ? 1 << 32 : 0), picture: picture)
    }
    return keyed.sorted { $0.key < $1.key }.prefix(share).map(\.picture)
  }
}
