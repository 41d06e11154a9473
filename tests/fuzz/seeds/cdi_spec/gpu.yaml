cdiVersion: 0.6.0
kind: example.org/gpu
devices:
- name: "0"
  containerEdits: &edits
    env: [A=1]
    deviceNodes: [{path: /dev/gpu0, hostPath: /dev/null, permissions: rw}]
    mounts: [{hostPath: /a, containerPath: /b, options: [ro, bind]}]
    hooks: [{hookName: createContainer, path: /bin/true, args: ["true"]}]
containerEdits: *edits
