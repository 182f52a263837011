import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Gives patients the aliases that no imported file states, so that a former Patient ID still finds
/// them.
struct AliasImporter: AttachmentImporter {
  var action: RowAction { .identify }

  func takes(_ item: Carried) -> Bool {
    if case .formerAlias? = item.value { true } else { false }
  }

  func take(_ item: Carried, of files: [FileCopy], in draft: Draft) async throws {
    guard case .formerAlias(let alias)? = item.value, files.count == 1 else {
      throw RPCError(.invalidArgument, "a former alias needs one file")
    }
    let id = files[0].object.lineage.patient
    let register = PatientRegister(draft)
    try await register.load([id])
    guard var record = register[id] else {
      throw RPCError(.notFound, "the file has no patient who can get a former alias")
    }
    if record.alias(fitting: alias) != nil { return }
    guard record.add(alias) else {
      throw RPCError(.invalidArgument, "the patient has no room for a former alias")
    }
    register.write(record, of: id, isAdopted: register.isAdopted(id))
    try await register.relate(id)
  }
}
