import Base
import ImagePipeline
import Imaging
import Messages
import Monitoring
import RPC

/// The requests of a reader who is logged in.
struct Visit: Sendable {
  let page: WebPage
  let reader: Sessions.Reader

  private static let maximumSide = 4096
  private static let unknown = RPCError(
    .notFound, "This search has expired, or has no such case. Please search again.")

  private var user: ImageUser { page.user }

  /// Runs work like a call of the reader: this daemon and the masters record it under that name.
  func audited(
    as action: String = ImageUserMethods.getImage.name,
    _ work: (CallContext) async throws -> HTTPResponse
  ) async throws -> HTTPResponse {
    let purpose = reader.purpose.map {
      [MetadataEntry(key: Attribution.purposeKey, value: Array($0.utf8))]
    }
    let context = CallContext(
      method: action, caller: reader.person,
      deadlineNanoseconds: SystemClock().monotonicNanoseconds()
        + WebPage.answerMilliseconds * 1_000_000,
      metadata: purpose ?? [], idempotency: .noSideEffects)
    return try await context.run(auditedBy: page.auditor) { context in
      context.audit(detail: "on the page")
      return try await work(context)
    }
  }

  func results(of number: String) async throws -> HTTPResponse {
    let search = try search(number)
    return try await audited(as: ImageUserMethods.listSeries.name) { context in
      var json = search.json
      json["cases"] = .list(try await search.cases.fetchEach { try await describe($0, context) })
      return HTTPResponse(json: json)
    }
  }

  func query(of number: String) async throws -> HTTPResponse {
    let search = try search(number)
    return try await audited { context in
      context.audit(detail: "the query of search \(search.number)")
      return HTTPResponse(picture: search.picture)
    }
  }

  func open(_ token: String) async throws -> HTTPResponse {
    let kept = try keptCase(token)
    return try await audited { context in
      let (study, report) = try await user.study(around: kept.found, context)
      if kept.study.withLock({ exchange(&$0, with: study) }) == nil { await page.count(.opened) }
      return HTTPResponse(json: [
        "slices": .array(study.slices.map(kept.path)), "report": .string(report),
        "limited": .bool(study.extent == .neighbours),
        "ohif": .bool(page.settings.ohifFolder != nil && !study.files.isEmpty),
      ])
    }
  }

  func rate(_ token: String, as word: String) async throws -> HTTPResponse {
    guard let answer = UsageCounts.Event(rawValue: word), [.useful, .notUseful].contains(answer)
    else { return HTTPResponse(.notFound) }
    let earlier = try keptCase(token).answers.withLock {
      $0.updateValue(answer, forKey: reader.person)
    }
    try await page.counts.count(answer, insteadOf: earlier, at: page.now)
    return HTTPResponse(.ok)
  }

  func picture(_ id: String, frame: String) async throws -> HTTPResponse {
    let (kept, image) = try object(id)
    guard let slice = UInt32(frame).map({ CaseStudy.Slice(image: image, frame: $0) }),
      slice == kept.found || kept.study.withLock({ $0?.slices.contains(slice) == true })
    else { throw Self.unknown }
    return try await audited { context in
      let opened = try await user.fetchShown(image, withFile: true, context)
      let picture = try await user.picture(of: opened, slice.frame, side: Self.maximumSide)
      opened.memory?.leave()
      var response = HTTPResponse(picture: picture.gray)
      // The picture can be much larger than its file.
      let memory = try await user.imagesInMemory.enter(
        sizeBytes: response.body.count, for: reader.person)
      response.onRelease = { memory.leave() }
      return response
    }
  }

  func file(_ id: String) async throws -> HTTPResponse {
    let (kept, image) = try object(id)
    guard kept.study.withLock({ $0?.files.contains(image) == true }) else { throw Self.unknown }
    return try await audited { context in
      let opened = try await user.fetchShown(image, withFile: true, context)
      var response = HTTPResponse(type: "application/dicom", body: opened.file)
      response.onRelease = { opened.memory?.leave() }
      return response
    }
  }

  /// Describes the files of an opened case for OHIF.
  func manifest(of token: String, at origin: String) async throws -> HTTPResponse {
    guard let files = try keptCase(token).study.withLock({ $0?.files }), !files.isEmpty else {
      throw Self.unknown
    }
    return try await audited { context in
      let instances = try await files.fetchEach { image in
        let opened = try await user.fetchShown(image, withFile: true, context)
        defer { opened.memory?.leave() }
        let url = "\(origin)/files/\(token)-\(image.bytes.hex)"
        return try await offload { try OHIF.Instance(opened.file, url: url) }
      }
      guard instances.count == files.count else {
        throw RPCError(.unavailable, "Some pictures of this study are not available.")
      }
      return HTTPResponse(json: OHIF.manifest(instances))
    }
  }

  private func describe(_ kept: KeptSearch.Case, _ context: CallContext) async throws -> JSONObject
  {
    let opened = try await user.fetchShown(kept.found.image, withFile: false, context)
    let (record, labels) = (opened.record, await user.tagsWithSeriesLabels(opened).labels)
    let dicom = record.tags.dicom ?? DicomTags()
    let site = Identity.site(of: record.owner)
    let answer = kept.answers.withLock { $0[reader.person] }
    var json: JSONObject = [
      "path": kept.path(of: kept.found), "own": .bool(site == user.site),
      "dicom": .bool(record.tags.dicom != nil),
      "similarity": JSONValue(kept.candidate.percent),
    ]
    let texts: KeyValuePairs<String, String> = [
      "token": kept.token, "likeness": kept.candidate.likeness.term, "site": site,
      "modality": dicom.modality, "body_part": dicom.bodyPart, "series": dicom.seriesDescription,
      "patient": dicom.ageAndSex, "date": dicom.studyDate,
      "code": labels[Label.diagnosis] ?? "", "system": labels[Label.system] ?? "",
      "source": labels[Label.source] ?? "", "diagnosis_date": labels[Label.date] ?? "",
      "labels": labels.filter { $0.key != Label.diagnosis }.text,
      "report": site == user.site ? labels[Label.report] ?? "" : "",
      "instance": dicom.instanceUid, "answer": answer?.rawValue ?? "",
    ]
    for (key, text) in texts { json[key] = .string(text) }
    return json
  }

  private func search(_ number: String) throws -> KeptSearch {
    let searches = page.searches(of: reader.person)
    guard let search = searches.first(where: { $0.number == number }) else { throw Self.unknown }
    return search
  }

  private func keptCase(_ token: String) throws -> KeptSearch.Case {
    let cases = page.searches(of: reader.person).flatMap(\.cases)
    guard let kept = cases.first(where: { $0.token == token }) else { throw Self.unknown }
    return kept
  }

  /// Reads "TOKEN-IMAGE".
  private func object(_ id: String) throws -> (KeptSearch.Case, ImageID) {
    let parts = id.split(separator: "-").map(String.init)
    guard parts.count == 2, let image = ImageID([UInt8](hex: parts[1]) ?? []) else {
      throw Self.unknown
    }
    return (try keptCase(parts[0]), image)
  }
}

extension HTTPResponse {
  /// The format of viewport.js. Browsers would reduce a PNG file to 8 bits before the window.
  fileprivate init(picture: GrayImage) {
    let words = [picture.width, picture.height, picture.maximumValue].map { UInt16($0) }
    self.init(
      type: "application/octet-stream",
      body: (words + picture.samples).withUnsafeBytes { Array($0) })
  }
}
