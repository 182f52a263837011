import Base
import Dicom
import ImagePipeline
import Messages
import RPC

extension Draft {
  /// Reads the original attributes of a stored file from the shadows, without its pixels. Returns
  /// nil if the file is no DICOM file, if its object does not open, or if it has expired.
  ///
  /// - Parameter file: the id of one of the object's files, or nil for its first one.
  package func attributes(of file: FileID? = nil, in object: FoundObject) async throws -> DataSet? {
    guard let view = object.view, object.common.dicom != nil else { return nil }
    let isRemoved = file.map { id in
      found.copies(id.bytes).contains { $0.object === object && !wasVisible($0) }
    }
    // An id can have several removed copies.
    let request = ListFilesRequest(
      limit: file == nil ? 1 : 0, removed: isRemoved ?? (view.visibleFiles == 0),
      names: [file?.bytes ?? object.id.bytes], withRemainders: true)
    let page = try await owner.ask(MasterCloudMethods.listFiles, request, context)
    guard let listed = page.records.first(where: { $0.objectID == object.id.bytes })?.files.first
    else {
      if request.removed { return nil }
      throw RPCError(.aborted, "the files have just changed; try again")
    }
    let opened = try view.open(listed)
    let source = MasterReads(leader: owner.master)
      .source(of: opened.id, in: object.id) { [context] in context }
    let header = try await opened.header(permit: opened.custodyPermit, from: source)
    return (try? DicomObject(prefix: header))?.dataSet
  }
}
