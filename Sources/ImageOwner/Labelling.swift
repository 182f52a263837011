import Base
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
    let attribute: ImageNaming.Attribute
    let value: String

    var isStudy: Bool { attribute == .study || attribute == .accession }

    /// Checks the sealed tags, because a master could list any record.
    func contains(_ dicom: DicomTags) -> Bool {
      switch attribute {
      case .study: dicom.studyUid == value
      case .series: dicom.seriesUid == value
      case .instance: dicom.instanceUid == value
      case .accession: dicom.accession == value
      }
    }
  }

  func run(_ request: LabelImagesRequest) async throws -> LabelImagesReply {
    try request.labels.check()
    guard !request.labels.isEmpty else { throw RPCError(.invalidArgument, "no label was given") }
    context.audit(detail: request.labels.map(\.key).joined(separator: " "))
    switch request.target {
    case .imageID(let id): return try await label(image: id, request.labels)
    case .fileDigest(let digest) where digest.count == 32:
      return try await label(image: owner.naming.imageID(fileDigest: digest).bytes, request.labels)
    case .uid(let uid) where !uid.isEmpty:
      return try await label(
        [.study, .series, .instance, .accession].map { Group(attribute: $0, value: uid) }, request)
    case .accession(let number) where !number.isEmpty:
      return try await label([Group(attribute: .accession, value: number)], request)
    default:
      throw RPCError(.invalidArgument, "labels need an id, a digest, a UID or an accession number")
    }
  }

  private func label(image id: [UInt8], _ labels: [Label]) async throws -> LabelImagesReply {
    let stored: ImageRecord
    do { stored = try await owner.record(id, context) } catch let error as RPCError
      where error.code == .notFound
    {
      return LabelImagesReply()
    }
    guard stored.removedAtMilliseconds == 0 else { return LabelImagesReply() }
    var reply = LabelImagesReply(images: 1)
    try await owner.update(stored, context) { record in
      let new = try await changed(record, by: labels.marked(ofStudy: false))
      if new != nil { reply.changed = 1 }
      return new
    }
    return reply
  }

  /// Labels the first group that has images.
  private func label(_ groups: [Group], _ request: LabelImagesRequest) async throws
    -> LabelImagesReply
  {
    for group in groups {
      let token = try owner.naming.token(group.attribute, group.value)
      let found = Locked(Set<String>())
      _ = try await owner.updateAll(.token(token), within: context) { record in
        if record.removedAtMilliseconds == 0, let dicom = try await owner.opened(record).tags.dicom,
          group.contains(dicom)
        {
          found.withLock { _ = $0.insert(dicom.patientID) }
        }
        return nil
      }
      let patients = found.withLock { $0 }
      guard let patient = patients.first else { continue }
      guard patients.count == 1 else {
        let name = group.attribute == .accession ? "accession number" : "UID"
        throw RPCError(
          .invalidArgument, "\(patients.count) patients have this \(name)",
          reason: "SeveralPatients")
      }
      guard request.patientIDs.isEmpty || request.patientIDs.contains(patient) else { break }
      return try await spread(request.labels.marked(ofStudy: group.isStudy), over: token) {
        group.contains($0) && $0.patientID == patient
      }
    }
    return LabelImagesReply()
  }

  /// Repeats until a pass changes nothing. An upload commits before that pass and is listed, or it
  /// finds the labels in the other images of its study.
  private func spread(
    _ labels: [Label], over token: [UInt8], where matches: @escaping @Sendable (DicomTags) -> Bool
  ) async throws -> LabelImagesReply {
    let (found, done) = (Locked(Set<[UInt8]>()), Locked(Set<[UInt8]>()))
    for _ in 0..<Self.maximumPasses {
      owner.labelPasses.withLock { $0 += 1 }
      let before = done.withLock { $0 }
      _ = try await owner.updateAll(.token(token), within: context) { record in
        let id = record.imageID
        guard !before.contains(id), let dicom = try await owner.opened(record).tags.dicom,
          matches(dicom)
        else { return nil }
        if record.removedAtMilliseconds == 0 { found.withLock { _ = $0.insert(id) } }
        let new = try await changed(record, by: labels)
        if new != nil { done.withLock { _ = $0.insert(id) } }
        return new
      }
      guard done.withLock({ $0 }) == before else { continue }
      let images = found.withLock { $0 }
      return LabelImagesReply(
        images: UInt64(images.count), changed: UInt64(before.intersection(images).count))
    }
    throw ImageOwner.keepsChanging
  }

  /// Nil if the record has these labels already.
  private func changed(_ record: ImageRecord, by changes: [Label]) async throws -> ImageRecord? {
    let present = try await owner.opened(record).tags.labels
    let labels = present.changed(by: changes)
    guard labels != present else { return nil }
    context.audit(images: [record.imageID])
    return try await owner.resealed(record, into: record.collection, labels: labels)
  }

  // MARK: Uploads

  /// The record with the labels of its study, or nil if it lacks none. Its own labels stay.
  func inheriting(_ record: ImageRecord, tags own: ImageTags) async throws -> ImageRecord? {
    guard let study = record.tokens?.study, !study.isEmpty else { return nil }
    let request = ListRecordsRequest(
      selection: .token(study), limit: Self.imagesAsked, abridged: true)
    var inherited: [Label] = []
    for other in try await owner.ask(MasterCloudMethods.listRecords, request, context).records {
      guard other.imageID != record.imageID, let tags = try? await owner.opened(other).tags,
        tags.dicom?.studyUid == own.dicom?.studyUid, tags.dicom?.patientID == own.dicom?.patientID
      else { continue }
      inherited = inherited.changed(by: tags.labels.filter(\.ofStudy))
    }
    if inherited.isEmpty { return nil }
    return try await adding(inherited, to: record)
  }

  /// The new copy of an instance with the labels of the replaced one, if both have one patient.
  func keepingLabels(of replaced: ImageRecord, in record: ImageRecord) async throws -> ImageRecord {
    guard let old = try? await owner.opened(replaced).tags,
      try await owner.opened(record).tags.dicom?.patientID == old.dicom?.patientID
    else { return record }
    // The text of a report must disappear with the report.
    let kept = old.labels.filter { $0.key != Label.report || $0.ofStudy }
    return try await adding(kept, to: record) ?? record
  }

  /// The record's own labels win. An upload does not fail because there are too many others.
  private func adding(_ others: [Label], to record: ImageRecord) async throws -> ImageRecord? {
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
