// Replaces app-config.js of OHIF. Its only source of data is /cases/TOKEN.json.
window.config = {
  routerBasename: "/ohif/",
  extensions: [],
  modes: [],
  // The header shows the warning in place of the name.
  showPatientInfo: "visibleReadOnly",
  investigationalUseDialog: { option: "never" },
  showStudyList: false,
  showLoadingIndicator: true,
  showWarningMessageForCrossOrigin: false,
  useSharedArrayBuffer: "FALSE",
  maxNumberOfWebWorkers: 2,
  defaultDataSourceName: "dicomjson",
  dataSources: [{
    namespace: "@ohif/extension-default.dataSourcesModule.dicomjson",
    sourceName: "dicomjson",
    configuration: { name: "json", friendlyName: "Similar cases" },
  }],
};
