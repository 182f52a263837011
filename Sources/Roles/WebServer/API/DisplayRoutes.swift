import Base
import Cases
import Dicom
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// Opens a patient or studies for a link of the hospital's record system
/// (docs/operate/web-server.md#open-a-patient-from-the-ehr).
struct DisplayRoutes {
  let context: RequestContext

  /// A person whom the link may mean.
  private struct Candidate {
    /// How well the person fits the link's issuer.
    enum Issuer { case same, unknown, incomparable, other }

    /// The series of each study, the latest study first. Invariant: no array is empty.
    let studies: [[CaseSummary]]
    /// The issuers under which the person has the link's Patient ID, or else the present one.
    var issuers: [String] = []
    var issuer = Issuer.unknown

    var first: CaseSummary { studies[0][0] }
    var isMixed: Bool { first.file.patient?.hasSeveralPeople == true }
    var stated: PatientAlias { PatientAlias(statedIn: first.metadata) }
    var shown: PatientAlias { first.file.correctedAlias ?? stated }
    /// The present and the former values of the person.
    var aliases: [PatientAlias] {
      let all = first.file.patient?.aliases.filter { !$0.isUnconfirmed } ?? []
      let traits = PatientTraits(stated)
      return isMixed ? all.filter { PatientTraits($0).fits(traits) } : all
    }
  }

  private static let maximumCandidates = 50
  /// The most studies that are listed for one person.
  private static let maximumStudies = 100

  /// Hands a link to the page, which logs the reader in. The answer is the same for all ids. They
  /// move into the fragment, which no later request and no referrer has.
  static func invoke(_ request: HTTPRequest) -> HTTPResponse {
    let pairs = request.query.compactMap { given -> (String, String)? in
      let name = DisplayRequest.names.first { $0.lowercased() == given.name.lowercased() }
      guard let name, !given.value.isEmpty else { return nil }
      return (name, given.value)
    }
    var response = HTTPResponse(status: 303)
    response.fields["Location"] = "/#display?" + formText(pairs)
    response.fields["Referrer-Policy"] = "no-referrer"
    return response
  }

  func resolve() async throws -> HTTPResponse {
    let asked = try DisplayRequest(try context.parameters(DisplayRequest.names))
    let (found, missing, isShared) = try await series(of: asked)
    let all = Self.candidates(in: found)
    guard all.count <= Self.maximumCandidates else {
      throw Problem(409, "The link fits more than \(Self.maximumCandidates) patients.")
    }
    var candidates: [Candidate] = []
    for candidate in all { candidates.append(await comparingIssuers(of: candidate, asked)) }
    let hasSame = candidates.contains { $0.issuer == .same && !$0.isMixed }
    candidates.removeAll { hasSame ? $0.issuer != .same : $0.issuer == .other }
    let fitting = candidates.filter { candidate in
      (candidate.aliases + [candidate.shown]).contains {
        PatientTraits($0).personalDifferences(from: asked.person).isEmpty
      }
    }
    if !fitting.isEmpty { candidates = fitting }
    // A reader must not conclude from an outdated catalogue that there are no pictures.
    if candidates.isEmpty { try context.site.requireCurrent() }
    let doubt: String? =
      if candidates.isEmpty {
        nil
      } else if candidates.count > 1 || candidates[0].isMixed {
        "several_patients"
      } else if fitting.isEmpty {
        "other_person"
      } else if candidates[0].issuer == .incomparable {
        "other_issuer"
      } else {
        isShared ? "several_studies" : nil
      }
    return HTTPResponse(json: [
      "candidates": .list(candidates.map { Self.json(of: $0, asked) }),
      "doubt": doubt.map(JSONValue.string) ?? .null, "missing": JSONValue(missing),
    ])
  }

  /// Returns the series that have all of the link's ids, the number of its UIDs and accession
  /// numbers that found none, and whether one of these found several studies.
  private func series(of asked: DisplayRequest) async throws -> (
    found: [CaseSummary], missing: Int, isShared: Bool
  ) {
    func list(named name: String?) async throws -> [CaseSummary] {
      // The ids of another site mean other people.
      var filter = SeriesFilter(sites: [context.web.identity.site])
      filter.patients = asked.patientID.isEmpty ? [] : [asked.patientID]
      filter.names = name.map { [$0] } ?? []
      return try await context.site.list(ListSeriesRequest(filter: filter)).series
        .map(CaseSummary.init)
    }
    // The filter does not tell accession numbers from the UIDs of studies and series.
    var groups: [[CaseSummary]] = []
    for accession in asked.accessions {
      groups.append(
        try await list(named: accession).filter { row in
          let isUID = [row.dicom.studyUid, row.dicom.seriesUid].contains(accession)
          return (!isUID || row.dicom.accession == accession)
            && (asked.studyUIDs.isEmpty || asked.studyUIDs.contains(row.dicom.studyUid))
        })
    }
    for uid in asked.studyUIDs where asked.accessions.isEmpty {
      groups.append(try await list(named: uid).filter { $0.dicom.studyUid == uid })
    }
    if groups.isEmpty { return (try await list(named: nil), 0, false) }
    var seen: Set<[UInt8]> = []
    return (
      groups.joined().filter { seen.insert($0.file.seriesID).inserted },
      groups.count(where: \.isEmpty), groups.contains { Set($0.map(\.file.studyID)).count > 1 }
    )
  }

  /// Groups series by person. A patient whose studies may be of several people appears once for
  /// each way in which they name the patient.
  private static func candidates(in series: [CaseSummary]) -> [Candidate] {
    let studies = Dictionary(grouping: series, by: \.file.studyID).values
      .map { (series: $0, order: "\($0[0].studyTime) \($0[0].file.studyID.hex)") }
      .sorted { $0.order > $1.order }.map(\.series)
    let people = Dictionary(grouping: studies) { study -> String in
      let one = Candidate(studies: [study])
      return one.first.file.patientID.hex + (one.isMixed ? one.stated.text : "")
    }
    return people.sorted { $0.key < $1.key }.map { Candidate(studies: $0.value) }
  }

  private func comparingIssuers(of found: Candidate, _ asked: DisplayRequest) async -> Candidate {
    var candidate = found
    let id = asked.patientID.isEmpty ? found.shown.id : asked.patientID
    var issuers = Set(found.aliases.filter { $0.id == id }.map(\.issuer)).subtracting([""])
    let wanted = [asked.issuer.name, asked.issuer.universal].filter { !$0.isEmpty }.map(Self.key)
    if !wanted.isEmpty, issuers.isEmpty, found.stated.id == id {
      guard let stated = try? await issuer(in: found.first.file) else {
        candidate.issuer = .incomparable
        return candidate
      }
      if !stated.isEmpty { issuers = [stated] }
    }
    candidate.issuers = issuers.sorted()
    let known = issuers.map(Self.key).filter { !$0.isEmpty }
    if wanted.isEmpty || known.isEmpty { return candidate }
    // Files name their issuer, so a universal id alone does not show that it is another one.
    candidate.issuer =
      known.contains(where: wanted.contains)
      ? .same : asked.issuer.name.isEmpty ? .incomparable : .other
    return candidate
  }

  /// Reads the issuer of a file's Patient ID, which the catalogue lacks for some older patients.
  private func issuer(in file: FileEntry) async throws -> String {
    guard file.metadata?.dicom != nil, let id = FileID(file.fileID) else { return "" }
    var issuer = ""
    try await HeaderReader(of: [id], context.library).read { _, object in
      issuer = object.dataSet.string(.issuer) ?? ""
    }
    return issuer
  }

  private static func key(ofIssuer issuer: String) -> String {
    PatientTraits(PatientAlias(issuer: issuer)).issuerKey
  }

  private static func json(of candidate: Candidate, _ asked: DisplayRequest) -> JSONObject {
    let wanted = candidate.studies.filter(asked.admits).prefix(asked.latest)
    let isWhole =
      asked.isForPatient && (asked.studyUIDs + asked.accessions).isEmpty && !candidate.isMixed
      && wanted.count == candidate.studies.count
    var json = candidate.shown.json
    json["issuer"] = .string(candidate.issuers.joined(separator: ", "))
    json["patient_id"] = .string(candidate.first.file.patientID.hex)
    json["all_studies"] = .bool(isWhole)
    json["more_studies"] = .bool(wanted.count > maximumStudies)
    json["studies"] = .list(
      wanted.prefix(maximumStudies).map { study -> JSONObject in
        let first = study[0]
        return [
          "study_id": .string(first.file.studyID.hex), "date": .string(first.date),
          "description": .string(first.dicom.studyDescription),
          "accession": .string(first.dicom.accession),
          "modalities": JSONValue(Set(study.map(\.dicom.modality)).subtracting([""]).sorted()),
        ]
      })
    return json
  }
}
