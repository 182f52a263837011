import Base
import Dicom
import ImagePipeline
import Messages
import RPC

/// Changes the labels of stored images (docs/formats/labels.md).
struct Labelling: Sendable {
  let owner: ImageOwner
  let context: CallContext

  /// A new image asks several others, because one of them may be new too.
  private static let imagesAsked: UInt32 = 4
  /// Each pass after the first one labels only the uploads that committed during the one before.
  private static let maximumPasses = 16

  /// The images that a UID or an accession number names.
  private struct Group {
    let attribute: SiteNaming.Attribute
    let value: String
    /// Not nil: only the images of this patient.
    var patient: Patient?

    var isStudy: Bool { attribute == .study || attribute == .accession }

    /// Checks the sealed tags, because a master could list any record.
    func contains(_ tags: FileMetadata) -> Bool {
      guard let dicom = tags.dicom, patient == nil || patient == tags.patient else { return false }
      return switch attribute {
      case .study: dicom.studyUid == value
      case .series: dicom.seriesUid == value
      case .instance: dicom.instanceUid == value
      case .accession: dicom.accession == value
      }
    }
  }

  /// What the images of a group say about their patient.
  private struct Subject: Hashable {
    let ids: [String]
    let study: String

    /// An image without an id belongs to the patient of its study.
    static func patients(among subjects: Set<Subject>) -> Int {
      let named = subjects.filter { !$0.ids.isEmpty }
      let unnamed = Set(subjects.map(\.study)).subtracting(named.map(\.study))
      return Set(named.map(\.ids[0])).count + unnamed.count
    }
  }

  /// The ids of the records that a call has seen.
  private struct Tally {
    /// The number of files that count for each.
    var visible: [[UInt8]: Int] = [:]
    var changed: Set<[UInt8]> = []
    var outranked: Set<[UInt8]> = []

    var reply: LabelImagesReply {
      LabelImagesReply(
        images: files(in: visible.keys), changed: files(in: changed),
        outranked: files(in: outranked))
    }

    private func files(in ids: some Sequence<[UInt8]>) -> UInt64 {
      UInt64(ids.reduce(0) { $0 + visible[$1, default: 0] })
    }
  }

  func run(_ request: LabelImagesRequest) async throws -> LabelImagesReply {
    try request.labels.check()
    guard !request.labels.isEmpty else { throw RPCError(.invalidArgument, "no label was given") }
    context.audit(detail: request.labels.map(\.key).joined(separator: " "))
    switch request.target {
    case .fileID(let id): return try await label(image: id, request.labels)
    case .seriesOf(let id):
      guard let record = try await visibleRecord(id) else { return LabelImagesReply() }
      let tags = try await owner.opened(record).tags
      guard let dicom = tags.dicom, !dicom.seriesUid.isEmpty else {
        return try await label(image: id, request.labels)
      }
      return try await label(
        [Group(attribute: .series, value: dicom.seriesUid, patient: tags.patient)], request)
    case .fileDigest(let digest) where digest.count == 32:
      return try await label(image: owner.naming.fileID(fileDigest: digest).bytes, request.labels)
    case .uid(let uid) where !uid.isEmpty:
      return try await label(
        [.study, .series, .instance, .accession].map { Group(attribute: $0, value: uid) }, request)
    case .accession(let number) where !number.isEmpty:
      return try await label([Group(attribute: .accession, value: number)], request)
    default:
      throw RPCError(.invalidArgument, "labels need an id, a digest, a UID or an accession number")
    }
  }

  private func visibleRecord(_ id: [UInt8]) async throws -> ObjectRecord? {
    do {
      let record = try await owner.record(id, context)
      return record.removedAtMilliseconds == 0 ? record : nil
    } catch let error as RPCError where error.code == .notFound { return nil }
  }

  private func label(image id: [UInt8], _ labels: [Label]) async throws -> LabelImagesReply {
    guard let stored = try await visibleRecord(id) else { return LabelImagesReply() }
    let tally = Locked(Tally())
    let own = labels.marked(ofStudy: false)
    if stored.packedFile != nil {
      context.audit(images: [id])
      try await PackEdit(stored, at: owner, context).update {
        try await changed($0, by: own, file: $1, tally)
      }
    } else {
      try await owner.update(stored, context) { try await changed($0, by: own, tally) }
    }
    return tally.withLock { $0.reply }
  }

  /// Labels the first group that has images.
  private func label(_ groups: [Group], _ request: LabelImagesRequest) async throws
    -> LabelImagesReply
  {
    for group in groups {
      let token = try owner.naming.token(group.attribute, group.value)
      let (found, packed) = (Locked(Set<Subject>()), Locked<[UInt8]?>(nil))
      _ = try await owner.updateAll(.token(token), within: context) { record in
        if record.removedAtMilliseconds == 0, case let tags = try await owner.opened(record).tags,
          group.contains(tags)
        {
          found.withLock { _ = $0.insert(Subject(ids: tags.patientIDs, study: tags.study)) }
          if record.packedFile != nil { packed.withLock { $0 = record.fileID } }
        }
        return nil
      }
      let subjects = found.withLock { $0 }
      guard !subjects.isEmpty else { continue }
      let patients = Subject.patients(among: subjects)
      guard patients == 1 else {
        let name = group.attribute == .accession ? "accession number" : "UID"
        throw RPCError(
          .severalPatients, "\(patients) patients have this \(name)")
      }
      let ids = Set(subjects.flatMap(\.ids))
      guard request.patientIDs.isEmpty || request.patientIDs.contains(where: ids.contains) else {
        break
      }
      if let id = packed.withLock({ $0 }) { return try await label(image: id, request.labels) }
      return try await spread(request.labels.marked(ofStudy: group.isStudy), over: token) {
        group.contains($0)
          && (!ids.isDisjoint(with: $0.patientIDs)
            || subjects.contains(Subject(ids: $0.patientIDs, study: $0.study)))
      }
    }
    return LabelImagesReply()
  }

  /// Repeats until a pass changes nothing. An upload commits before that pass and is listed, or it
  /// finds the labels in the other images of its study.
  private func spread(
    _ labels: [Label], over token: [UInt8],
    where matches: @escaping @Sendable (FileMetadata) -> Bool
  ) async throws -> LabelImagesReply {
    let tally = Locked(Tally())
    for _ in 0..<Self.maximumPasses {
      owner.labelPasses.withLock { $0 += 1 }
      let before = tally.withLock { $0.changed }
      _ = try await owner.updateAll(.token(token), within: context) { record in
        guard !before.contains(record.fileID), matches(try await owner.opened(record).tags)
        else { return nil }
        return try await changed(record, by: labels, tally)
      }
      let after = tally.withLock { $0 }
      if after.changed == before { return after.reply }
    }
    throw ImageOwner.keepsChanging
  }

  /// Nil if the record has these labels already.
  ///
  /// - Parameter file: the only one of a pack that changes.
  private func changed(
    _ record: ObjectRecord, by changes: [Label], file: UInt32? = nil, _ tally: Locked<Tally>
  ) async throws -> ObjectRecord? {
    let (before, id) = (try await owner.opened(record).tags, record.fileID)
    // A report of the whole study must not hide the text of a report that is a file itself.
    let tags = before.relabelled(
      by: changes.filter { !(before.isDocument && $0.ofStudy && $0.key == Label.report) },
      file: file)
    let labels = file.map(tags.labels(ofFile:)) ?? tags.labels
    tally.withLock { tally in
      tally.visible[id] = file == nil ? record.visibleFiles : 1
      if tags != before { tally.changed.insert(id) }
      let isWithdrawal = changes[Label.withdrawn] != nil
      if let wanted = isWithdrawal ? "" : changes[Label.diagnosis],
        wanted != labels[Label.diagnosis] ?? ""
      {
        tally.outranked.insert(id)
      }
    }
    guard tags != before else { return nil }
    context.audit(images: [id])
    return try await owner.resealed(
      record, into: record.collection, labels: tags.labels, fileLabels: tags.fileLabels)
  }

  // MARK: Uploads

  /// The record with what it takes from its study, or nil if it lacks nothing: the labels, the
  /// patient if it names none, and a withholding. Its own labels stay.
  func inheriting(_ record: ObjectRecord, tags own: FileMetadata) async throws -> ObjectRecord? {
    guard let study = record.tokens?.study, !study.isEmpty else { return nil }
    let request = ListRecordsRequest(
      selection: .token(study), limit: Self.imagesAsked, abridged: true)
    var (inherited, new) = ([Label](), record)
    for other in try await owner.ask(MasterCloudMethods.listRecords, request, context).records {
      guard other.fileID != record.fileID, let tags = try? await owner.opened(other).tags,
        tags.study == own.study
      else { continue }
      if other.withheld, other.removedAtMilliseconds == 0 { new.withheld = true }
      guard own.mayHavePatient(of: tags) else { continue }
      inherited = inherited.changed(by: tags.labels.filter(\.ofStudy))
      if own.patientIDs.isEmpty, let id = tags.patientIDs.first {
        inherited = inherited.changed(by: [Label(key: Label.patient, value: id, ofStudy: true)])
      }
    }
    if !inherited.isEmpty, let labelled = try await adding(inherited, to: new) { return labelled }
    return new.withheld == record.withheld
      ? nil : try await owner.resealed(new, into: new.collection)
  }

  /// Adds the labels that its study got during its upload. A pack gets them with its own upload.
  func inherit(_ id: [UInt8], tags: FileMetadata) async throws {
    let record = try await owner.record(id, context)
    guard record.packedFile == nil else { return }
    try await owner.update(record, context) { try await inheriting($0, tags: tags) }
  }

  /// A new upload with the labels of the copy that it replaces or restores, for one patient.
  func keepingLabels(of replaced: ObjectRecord, in record: ObjectRecord) async throws
    -> ObjectRecord
  {
    guard let old = try? await owner.opened(replaced).tags,
      try await owner.opened(record).tags.mayHavePatient(of: old)
    else { return record }
    // The text of a report must disappear with the report.
    let kept = old.labels.filter { $0.key != Label.report || !old.isDocument }
    return try await adding(kept, to: record) ?? record
  }

  /// The record's own labels win. An upload does not fail because there are too many others.
  private func adding(_ others: [Label], to record: ObjectRecord) async throws -> ObjectRecord? {
    let present = try await owner.opened(record).tags.labels
    let labels = present.changed(by: others).changed(by: present.filter { !$0.ofStudy })
    guard labels != present, (try? labels.check()) != nil else { return nil }
    return try await owner.resealed(record, into: record.collection, labels: labels)
  }
}

extension [Label] {
  fileprivate func marked(ofStudy: Bool) -> [Label] {
    map { Label(key: $0.key, value: $0.value, ofStudy: ofStudy) }
  }
}

extension FileMetadata {
  /// False if both name patients, and different ones.
  fileprivate func mayHavePatient(of other: FileMetadata) -> Bool {
    patientIDs.isEmpty || other.patientIDs.isEmpty
      || patientIDs.contains(where: other.patientIDs.contains)
  }
}
