import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import OwnerCore
import RPC
import Secrets
import SiteMessages
import SiteRules

/// Answers a gateway about its spool: opens its keys, and says which instances officers have erased
/// (docs/formats/spool.md).
struct SpoolSupport {
  private enum Fate { case erased, doubtful, kept }

  let draft: Draft
  let question: SpoolQuestion

  func answer() async throws -> SpoolAnswer {
    guard question.sealedKeys.count <= 100, question.instances.count <= RowLimits.targets else {
      throw RPCError(.invalidArgument, "too many keys or instances")
    }
    var answer = try await compute { [seed = draft.naming.spoolSeed, keys = question.sealedKeys] in
      guard let key = seed.withBytes({ SealingKey(seed: $0) }) else {
        throw RPCError(.internalError, "the site has no key for spools")
      }
      return SpoolAnswer(
        publicKey: key.publicKey,
        keys: keys.map { key.open($0, info: SpoolQuestion.sealInfo) ?? [] })
    }
    if !answer.keys.isEmpty { draft.context.audit(detail: "\(answer.keys.count) keys of a spool") }
    if question.instances.isEmpty { return answer }

    let cases = question.instances.map { Names($0, draft.naming) }
    draft.erased.ask(for: cases.flatMap { $0.places + $0.same + $0.similar + [$0.exact] })
    draft.erased.ask(for: cases.map(\.accession))
    try await draft.load(
      cases.flatMap { [$0.study, $0.instance, $0.accession] }, .samples, typed: cases.map(\.exact))
    for (index, names) in zip(UInt32(0)..., cases) {
      switch fate(of: names) {
      case .erased: answer.erased.append(index)
      case .doubtful: answer.doubtful.append(index)
      case .kept: break
      }
    }
    return answer
  }

  private func fate(of names: Names) -> Fate {
    // A stored patient who has just these values may be somebody else.
    let isStored = !names.exact.isEmpty && !draft.rows(withToken: names.exact).isEmpty
    let own = [names.exact, names.patient] + (isStored ? [] : names.same)
    let exact = order(covering: own, of: names)
    let similar = exact ?? order(covering: names.similar, of: names)

    var places = [order(covering: names.places, of: names)].compactMap { $0 }
    if places.isEmpty, draft.erased[names.instance].erasure == 0,
      !names.instance.isEmpty, draft.found.match(names.instance).erased
    {
      // At level 1 a tombstone does not name its order.
      places = question.erasures.filter { !$0.subjectIDs.isEmpty }
    }
    if !places.isEmpty {
      // Devices reuse UIDs, and the archive refuses such objects. So they gather in the spool.
      let namesAnother =
        !names.exact.isEmpty && similar == nil && places.allSatisfy(\.isOfPatients)
      return namesAnother ? .doubtful : .erased
    }

    // Accession numbers are given out again, so only the person shows that it is the erased study.
    let isAccessionErased =
      order(covering: [names.accession], of: names) != nil
      && draft.found.objects(named: names.accession).isEmpty
    if isAccessionErased { return names.isNameless || similar != nil ? .erased : .doubtful }

    let hasStudy = !draft.found.objects(named: names.study).isEmpty
    guard let order = similar, !(isStored && hasStudy) else { return .kept }
    let time = ErasedName(erasedAtMilliseconds: order.orderedAtMilliseconds)
    let cameBefore = names.arrival <= order.orderedAtMilliseconds
    if exact != nil, cameBefore || names.day.map({ $0 < time.westernDay }) == true {
      return .erased
    }
    let isNew = !cameBefore && names.day.map { $0 > time.day } == true
    return isNew || isStored ? .kept : .doubtful
  }

  /// Returns the latest pending order that has erased one of the ids or tokens.
  private func order(covering ids: [[UInt8]], of names: Names) -> PendingErasure? {
    let admission = draft.erased[names.study].admission
    return question.erasures.last { order in
      // An order of level 1 does not bar what comes later.
      let listed = names.arrival <= order.orderedAtMilliseconds ? order.subjectIDs : []
      return order.number > admission
        && ids.contains {
          !$0.isEmpty && (draft.erased[$0].erasure == order.number || listed.contains($0))
        }
    }
  }

  /// The ids and tokens of one instance. Those that it does not state are empty.
  private struct Names {
    var study: [UInt8] = []
    let instance: [UInt8]
    /// The token of the accession number in an HL7 result.
    let accession: [UInt8]
    let isNameless: Bool
    /// The study, the series and the instance.
    var places: [[UInt8]]
    /// The id that the patient has at level 1.
    var patient: [UInt8] = []
    /// The token of all the patient's values.
    var exact: [UInt8] = []
    var same: [[UInt8]] = []
    var similar: [[UInt8]] = []
    let day: Int?
    let arrival: UInt64

    init(_ stated: SpooledInstance, _ naming: SiteNaming) {
      let listed = stated.study ?? ListedStudy()
      let alias = listed.patient ?? PatientAlias()
      instance = naming.token(.instance, stated.instanceUid)
      accession = naming.token(.accession, stated.instanceUid.isEmpty ? listed.accession : "")
      isNameless = [alias.id, alias.name, alias.birthDate].allSatisfy(\.isEmpty)
      places = [instance]
      day = CalendarDay(listed.date)?.number
      arrival = stated.arrivedAtMilliseconds
      var dicom = DicomAttributes(studyUid: listed.studyUid, seriesUid: stated.seriesUid)
      dicom.patientID = alias.id
      dicom.birthDate = alias.birthDate
      let lineage = naming.lineage(of: FileMetadata(dicom: dicom))
      if !listed.studyUid.isEmpty {
        study = lineage.study.bytes
        places += [study, stated.seriesUid.isEmpty ? [] : lineage.series.bytes]
      }
      exact = naming.tokens(of: alias).exact
      if exact.isEmpty { return }
      patient = lineage.patient.bytes
      same = naming.tokens(ofSamePersonAs: alias)
      similar = naming.tokens(ofPeopleLike: alias)
      // An HL7 message has no instance. It may be refused just because its name is wrong.
      if stated.instanceUid.isEmpty { similar.append(naming.tokens(of: alias).id) }
    }
  }
}
